package status

import (
	"slices"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// lowSpaceShare: space is low when at most a tenth of it is free, as for LUNs
// (target/scsi/thresholds.go).
const lowSpaceShare = 10

// Space computes how much data fits on the chunk servers.
type Space struct{ sessions *sessions.Registry }

// IsLow reports whether little of a file's capacity is still available.
func (Space) IsLow(s *metapb.FileSpace) bool { return s.Available <= s.Capacity/lowSpaceShare }

// Of returns a function that measures the space of a file, and how much more of it would fit.
func (sp Space) Of(v *fsm.View, set config.Settings) func(*fsm.File) *metapb.FileSpace {
	return newRooms(sp.sessions.Fleet(v, set).For(balance.Client), set.StrictFailureDomain).of
}

// AllReported reports whether every server that counts has reported its replicas, or is given up.
func (sp Space) AllReported(v *fsm.View, set config.Settings) bool {
	for _, s := range v.Servers() {
		session := sp.sessions.Get(s.Id)
		switch {
		case s.Releasing || s.Dropped:
		case session == nil && sp.sessions.StateOf(s.Id, set.OfflineAfter) != metapb.Server_OFFLINE:
			return false
		case session != nil:
			if beat, _ := session.Load(); beat == nil {
				return false
			}
		}
	}
	return true
}

// rooms computes how much data fit, once for all files with the same attributes.
type rooms struct {
	strict     bool
	now, empty []placement.Candidate // the servers as they are, and as if they held nothing
	all        []placement.Candidate // including those that are down
	known      map[fsm.Policy][2]uint64
}

func newRooms(fleet balance.Fleet, strict bool) *rooms {
	r := &rooms{strict: strict, now: fleet.Candidates(), all: allUp(fleet), known: map[fsm.Policy][2]uint64{}}
	fleet.ShareDisks(r.now)
	r.empty = slices.Clone(r.now)
	for i := range r.empty {
		r.empty[i].Free += fleet[r.empty[i].Server].Used
	}
	return r
}

// allocatable tells how much data fit with the default attributes of volumes. It returns nil while
// chunk servers have not yet had the time to attach to this leader.
func (sp Space) allocatable(v *fsm.View) *metapb.FileSpace {
	if r, root := sp.defaultRooms(v); r != nil {
		return r.of(root)
	}
	return nil
}

// fitsMinimum reports whether new chunks can still get the default minimum of replicas.
func (sp Space) fitsMinimum(v *fsm.View) bool {
	r, root := sp.defaultRooms(v)
	if r == nil {
		return false
	}
	_, domain := placement.Replicas(r.now, root.Policy, r.strict)
	return placement.Room(r.now, domain, max(1, int(root.Policy.Min))) > 0
}

// isGathering reports whether a new leader does not know yet which chunk servers are up.
func isGathering(v *fsm.View, live *sessions.Registry) bool {
	return slices.ContainsFunc(v.Servers(), func(s *fsmpb.Server) bool { return !s.Dropped && live.MayComeBack(s.Id) })
}

func (sp Space) defaultRooms(v *fsm.View) (*rooms, *fsm.File) {
	if isGathering(v, sp.sessions) {
		return nil, nil
	}
	root, err := v.File(fsm.Root)
	if err != nil {
		return nil, nil
	}
	set := config.Parse(v.Config())
	return newRooms(sp.sessions.Fleet(v, set).For(balance.Client), set.StrictFailureDomain), root
}

// layout tells how much data fit with the default attributes of volumes, in all and by tier and
// failure domain, and notes how many copies the servers allow. It returns nil when allocatable
// does.
func (sp Space) layout(v *fsm.View, copies *metapb.Replication) (all *metapb.FileSpace, by []*metapb.Room) {
	r, root := sp.defaultRooms(v)
	if r == nil {
		return nil, nil
	}
	p := root.Policy
	_, domain := placement.Replicas(r.now, p, r.strict)
	for _, d := range topology.Domains {
		by = append(by, &metapb.Room{Domain: d, Available: r.fits(r.now, d, p), Capacity: r.fits(r.empty, d, p)})
	}
	for tier := range uint32(fsm.Tiers) {
		elsewhere := func(c placement.Candidate) bool { return c.Tier != tier }
		now, empty := slices.DeleteFunc(slices.Clone(r.now), elsewhere), slices.DeleteFunc(slices.Clone(r.empty), elsewhere)
		if len(now) > 0 {
			by = append(by, &metapb.Room{Tier: &tier, Domain: domain, Available: r.fits(now, domain, p), Capacity: r.fits(empty, domain, p)})
		}
	}
	copies.Most = uint32(placement.Places(r.now, domain))
	return r.of(root), by
}

// copies returns how many copies volumes have by default.
func copies(v *fsm.View) *metapb.Replication {
	root, err := v.File(fsm.Root)
	if err != nil {
		return nil
	}
	return &metapb.Replication{Norm: root.Policy.Norm, Limit: root.Policy.Min}
}

func (r *rooms) of(f *fsm.File) *metapb.FileSpace {
	room, ok := r.known[f.Policy]
	if !ok {
		_, domain := placement.Replicas(r.now, f.Policy, r.strict)
		room = [2]uint64{r.fits(r.now, domain, f.Policy), r.fits(r.empty, domain, f.Policy)}
		r.known[f.Policy] = room
	}
	return &metapb.FileSpace{File: f.ID, Used: f.Used(), Available: room[0], Capacity: room[1]}
}

// fits returns how much data fits on some servers. While servers are down, new chunks may get fewer
// replicas, but the missing ones are added later. They count already, or an outage would appear to
// free space.
func (r *rooms) fits(servers []placement.Candidate, domain string, p fsm.Policy) uint64 {
	now, _ := placement.Replicas(r.now, p, r.strict)
	later, _ := placement.Replicas(r.all, p, r.strict)
	return placement.Room(servers, domain, now) * uint64(now) / uint64(later)
}
