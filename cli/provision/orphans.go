package provision

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/cli/host"
	"pstorage/cli/plan"
)

// dropOrphans drops what an earlier attempt has registered if it was killed before it could save
// the server's identity: a server of this host that is down, is not listed here, and has no
// replicas. The cluster would report it as missing for ever.
func (s server) dropOrphans(ctx context.Context, progress plan.Progress) error {
	if _, err := os.Stat(filepath.Join(s.dir, host.PlaceName)); err != nil { // make-cs writes it before it registers
		return nil
	}
	name, errName := host.MachineName(s.env)
	all, errAll := s.env.Admin().ChunkServers(ctx)
	services, errServices := host.ReadServices(s.env.Layout())
	if err := errors.Join(errName, errAll, errServices); err != nil {
		return err
	}
	for _, c := range all {
		listed := slices.ContainsFunc(services, func(l host.Service) bool { return l.Kind == "cs" && l.ID == uint64(c.ID) })
		if c.Host != name || !isDown(c) || listed {
			continue
		}
		if err := s.dropIfEmpty(ctx, c, progress); err != nil {
			return err
		}
	}
	return nil
}

func (s server) dropIfEmpty(ctx context.Context, c views.CS, progress plan.Progress) error {
	ids := []uint32{c.ID}
	planned, err := s.env.Admin().PlanRelease(ctx, ids, true)
	if err != nil || slices.ContainsFunc(planned.Servers, func(r views.Removal) bool { return r.Chunks > 0 || r.Active() }) {
		return err
	}
	progress("dropping the empty chunk server %d, which an interrupted command has left", c.ID)
	_, err = s.env.Admin().ReleaseChunkServers(ctx, ids, admin.ReleaseOptions{Force: true, Plan: planned})
	return err
}
