package hosts

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/health"
)

// ListDiskKeys returns the keys that may be the cluster's, for each generation.
func (s *Service) ListDiskKeys(ctx context.Context, _ *metapb.ListDiskKeysRequest) (*metapb.ListDiskKeysReply, error) {
	if err := s.leader.Verify(ctx); err != nil {
		return nil, leader.Status(err)
	}
	out := &metapb.ListDiskKeysReply{}
	err := s.leader.View(func(v *fsm.View) error {
		out.Keys = clusterKeys(fsm.DiskKeys(v), s.leader.Daemons().DiskKeys())
		return nil
	})
	return out, leader.Status(err)
}

// RecordDiskKey makes a key the cluster's for its generation, unless that has another.
func (s *Service) RecordDiskKey(ctx context.Context, in *metapb.DiskKey) (*metapb.RecordDiskKeyReply, error) {
	_, err := s.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_RecordDiskKey{
		RecordDiskKey: &fsmpb.DiskKey{Generation: in.Generation, Id: in.Id, Host: in.Host}}})
	return &metapb.RecordDiskKeyReply{}, leader.Status(err)
}

// clusterKeys returns the recorded keys, and the distinct reported ones of all other generations.
// Older releases and init record nothing.
func clusterKeys(recorded []*fsmpb.DiskKey, reported []*metapb.DiskKey) (all []*metapb.DiskKey) {
	for _, k := range recorded {
		all = append(all, &metapb.DiskKey{Generation: k.Generation, Id: k.Id, Host: k.Host})
	}
	for _, k := range reported {
		decided := slices.ContainsFunc(recorded, func(r *fsmpb.DiskKey) bool { return r.Generation == k.Generation })
		if !decided && !slices.ContainsFunc(all, func(o *metapb.DiskKey) bool { return o.Generation == k.Generation && o.Id == k.Id }) {
			all = append(all, k)
		}
	}
	slices.SortStableFunc(all, func(a, b *metapb.DiskKey) int { return cmp.Compare(b.Generation, a.Generation) })
	return all
}

// compareDiskKeys reports the hosts whose disks the current exported key may not open. Only a
// host's newest key counts, because the host itself reports disks that still need an older one.
func compareDiskKeys(recorded []*fsmpb.DiskKey, reported []*metapb.DiskKey, add func(health.Condition)) {
	all, seen := clusterKeys(recorded, reported), map[string]bool{}
	for _, k := range reported {
		if seen[k.Host] {
			continue
		}
		seen[k.Host] = true
		c := health.Condition{Severity: health.Warning, Kind: health.Host, Object: k.Host}
		switch i := slices.IndexFunc(all, func(o *metapb.DiskKey) bool { return o.Generation == k.Generation && o.Id != k.Id }); {
		case i >= 0:
			c.Code = catalog.DiskKeyDiverged
			c.What = fmt.Sprintf("{has|have} a different disk key for generation %d (%.8s) than host %s (%.8s), so one exported key "+
				"does not open all disks", k.Generation, k.Id, all[i].Host, all[i].Id)
			c.Advice = `keep all exported keys for now, and run "pstorage disk-key rotate FILE" on every host with the export of host ` +
				all[0].Host
		case k.Generation < all[0].Generation:
			c.Code = catalog.DiskKeyOutdated
			c.What = fmt.Sprintf("{has|have} generation %d of the disk key, but the cluster has generation %d", k.Generation, all[0].Generation)
			c.Advice = `keep the older exports, and run "pstorage disk-key rotate FILE" on the host{|s} with the export of host ` + all[0].Host
		default:
			continue
		}
		add(c)
	}
}
