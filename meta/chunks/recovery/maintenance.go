package recovery

import (
	"context"
	"slices"
	"time"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// dropPostponed has those replicas on hosts in maintenance replaced that a chunk cannot wait for.
func (e *Engine) dropPostponed(ctx context.Context) error {
	if e.stopped || time.Now().Before(e.nextPostponed) {
		return nil
	}
	p := e.newPlanner()
	var drops changes
	err := e.leader.View(func(v *fsm.View) error {
		for _, s := range v.Servers() {
			if !s.Dropped && e.sessions.Postponed(s.Id, p.set.OfflineAfter) {
				p.view, p.fleet = v, e.sessions.Fleet(v, p.set)
				p.candidates = p.fleet.Candidates()
				e.retire(v, s.Id, func(k fsm.ChunkKey, c *fsm.Chunk) bool { return p.cannotWait(k, c, s.Id) }, &drops)
			}
		}
		return nil
	})
	if p.view != nil && drops.count < maxEntry {
		e.nextPostponed = time.Now().Add(offlineInterval)
	}
	if err != nil || drops.count == 0 {
		return err
	}
	return e.commitDrops(ctx, &drops)
}

// cannotWait reports whether a chunk needs a rebuild that a member in maintenance would hold up
// (R7bump): it is at its last replica, or lacks another one. Without a server to rebuild on, the
// member stays, because its replica is still current.
func (p *planner) cannotWait(k fsm.ChunkKey, c *fsm.Chunk, server uint32) bool {
	f := p.file(k.File)
	if f == nil {
		return false
	}
	others := slices.DeleteFunc(slices.Clone(c.Insync), func(id uint32) bool { return id == server })
	if len(others) > 1 && len(c.Insync) >= int(f.Policy.Norm) {
		return false
	}
	want, taken := placement.WantOf(f.Policy, p.set.StrictFailureDomain), p.fleet.Places(others)
	rank, size := balance.Urgent, p.sizeOf(c, f)
	if len(others) > 1 {
		rank = rankOf(c, f, len(others))
	}
	return slices.ContainsFunc(p.candidates, func(n placement.Candidate) bool {
		return p.admit(n.Server, rank, size) != balance.NoSpace && p.fits(p.fleet.Place(n.Server), want, taken)
	})
}

// awaits reports whether a chunk waits for a former member instead of replacing it.
func (p *planner) awaits(c *fsm.Chunk, server uint32) bool {
	if len(c.Insync) == 1 && p.sessions.Postponed(server, p.set.OfflineAfter) {
		return false
	}
	return p.sessions.StateOf(server, p.set.OfflineAfter) == metapb.Server_INACTIVE || p.heldLately(server)
}
