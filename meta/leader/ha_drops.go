package leader

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// failoverGrace is how long after a holder's first complaint its failover may begin.
	failoverGrace = 8 * time.Second
	// handoverGrace replaces it if the leader hears no other node. Its own host may be cut off, so
	// that nothing can move until it has handed over leadership.
	handoverGrace = 25 * time.Second
	// graceInterval is the shortest time between two such periods for a file.
	graceInterval = 30 * time.Second
)

// dropGuard delays the drops of a holder that gets no answer from running chunk servers. If its own
// host is cut off, it would keep only the replicas there, and the resource could then run nowhere.
// Drops that would let writes continue are not delayed.
type dropGuard struct {
	mu    sync.Mutex
	first map[uint64]time.Time // the first recent complaint, by file

	leaving atomic.Pointer[[]string] // the last argument of KeepReplicas
}

// KeepReplicas names the resources that are leaving cut-off nodes. Their chunks keep the minimum of
// members however long that takes. Each call replaces the previous one.
func (l *Leader) KeepReplicas(resources []string) { l.dropGuard.leaving.Store(&resources) }

func (g *dropGuard) isLeaving(resource string) bool {
	leaving := g.leaving.Load()
	return leaving != nil && slices.Contains(*leaving, resource)
}

// minMembers returns how many members a request must leave to each chunk. alone is what
// hearsOneNode returns.
func (g *dropGuard) minMembers(v *fsm.View, f *fsm.File, in *metapb.DropRequest, live *sessions.Registry, alone bool) int {
	if in.Reason != metapb.ReasonUnanswered {
		return 0
	}
	mayRun := live.MayComeBack(in.Server) || live.Get(in.Server) != nil // in this order, because an admission may end at any time
	if !mayRun && (!alone || !onlyOneOtherHostIsUp(live, v.Server(in.Server).GetHost())) {
		return 0
	}
	grace := failoverGrace
	if alone {
		grace = handoverGrace
	}
	expired := time.Since(g.note(f.ID)) >= grace
	if len(v.ServingNodes()) < 2 {
		return 0
	}
	if !slices.ContainsFunc(fsm.ResourcesUsing(v)(f), func(resource string) bool { return !expired || g.isLeaving(resource) }) {
		return 0
	}
	return int(f.Policy.Min)
}

// onlyOneOtherHostIsUp reports whether all running chunk servers share a host, other than the given
// one. No replica could then be rebuilt elsewhere.
func onlyOneOtherHostIsUp(live *sessions.Registry, host string) bool {
	up := live.Up()
	return len(up) > 0 && up[0].Host != host && !slices.ContainsFunc(up, func(s *sessions.Session) bool { return s.Host != up[0].Host })
}

// note records a complaint, and returns the time of the file's first recent one.
func (g *dropGuard) note(file uint64) time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	expired := func(_ uint64, at time.Time) bool { return time.Since(at) >= graceInterval }
	if g.first == nil {
		g.first = map[uint64]time.Time{}
	}
	if expired(file, g.first[file]) {
		maps.DeleteFunc(g.first, expired)
		g.first[file] = time.Now()
	}
	return g.first[file]
}
