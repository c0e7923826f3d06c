package recovery

import (
	"slices"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
)

// rankOf returns the rank of the replica that a chunk gets when it has so many in sync. A single
// replica is urgent only if others were lost, and not because the attributes have changed.
func rankOf(c *fsm.Chunk, f *fsm.File, insync int) balance.Rank {
	lastLeft := insync <= 1 && insync < int(f.Policy.Norm) && len(c.Former) > 0
	if lastLeft || insync < int(f.Policy.Min) {
		return balance.Urgent
	}
	return balance.Background
}

// replicaSize estimates the space of a new replica. Chunks are thin, and the leader knows only the
// totals of each server. So work begins if a typical replica fits, and claims the largest likely.
type replicaSize struct{ typical, largest uint64 }

func (p *planner) sizeOf(c *fsm.Chunk, f *fsm.File) replicaSize {
	typical, largest := f.Policy.ChunkSize*uint64(len(f.Node.Layers)), f.Policy.ChunkSize
	for _, id := range c.Insync {
		if s := p.fleet[id]; s != nil && s.Replicas > 0 {
			typical, largest = min(typical, s.Used/s.Replicas), min(largest, s.Used)
		}
	}
	return replicaSize{max(typical, 1), max(typical, largest)}
}

// admit decides whether a server has space for a new replica. Urgent ones are always tried.
func (p *planner) admit(server uint32, rank balance.Rank, size replicaSize) balance.Verdict {
	if rank == balance.Urgent {
		return p.fleet.Admit(server, rank, 0)
	}
	return p.fleet.Admit(server, rank, size.typical)
}

// pickNewcomers chooses up to need further servers for a chunk that will have so many replicas in
// sync without them. busy reports that a server would be chosen but for its work in flight.
func (p *planner) pickNewcomers(c *fsm.Chunk, f *fsm.File, all []placement.Candidate, insync, need int, taken []topology.Place) (picked []uint32, busy bool) {
	want, size := placement.WantOf(f.Policy, p.set.StrictFailureDomain), p.sizeOf(c, f)
	for taken = slices.Clone(taken); len(picked) < need; {
		rank := rankOf(c, f, insync+len(picked))
		roomy := slices.DeleteFunc(slices.Clone(all), func(n placement.Candidate) bool { return p.admit(n.Server, rank, size) == balance.NoSpace })
		next := placement.Pick(roomy, 1, want, taken, p.random)
		if len(next) == 0 {
			p.notePause(c, f, placement.Pick(all, 1, want, taken, p.random))
			return picked, false
		}
		if p.admit(next[0], rank, size) == balance.Busy { // another server might be a worse place
			return picked, true
		}
		picked, taken = append(picked, next[0]), append(taken, p.fleet.Place(next[0]))
	}
	return picked, false
}

// notePause reports that only the headroom keeps a replica off some servers, if there are any.
func (p *planner) notePause(c *fsm.Chunk, f *fsm.File, servers []uint32) {
	switch {
	case len(servers) == 0:
	case len(c.Insync) >= int(f.Policy.Norm):
		p.sessions.Claims.Pause(balance.Draining, servers...)
	default:
		p.sessions.Claims.Pause(balance.Rebuilding, servers...)
	}
}

// claimSpace claims the space of an attempt's replicas until releaseSpace.
func (e *Engine) claimSpace(a *attempt) {
	for _, t := range a.planned {
		a.claims = append(a.claims, e.sessions.Claims.Take(t.server, a.size.largest))
	}
}

func (a *attempt) releaseSpace() {
	for _, done := range a.claims {
		done(max(a.size.typical, a.pulled.Load()))
	}
	a.claims = nil
}
