package recovery

import (
	"context"
	"errors"
	"maps"

	"pstorage/internal/fanout"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/scrubpb"
)

// Only its server knows whether an outdated replica is still as it was when it left (FormerSame).
// The status must promise no more than a salvage would keep, so it counts no layer as complete
// until that server has inspected the replica.

// inspection is a server's answer. It holds for one session and one departure.
type inspection struct {
	session  *sessions.Session
	departed uint64
	complete uint32 // the highest layer that has not changed since
}

// confirmedLayer returns 0 for a replica that was not inspected.
func (e *Engine) confirmedLayer(k fsm.ChunkKey, from fsm.Departure) (layer uint32, inspected bool) {
	session := e.sessions.Get(from.Server)
	e.revivals.mu.Lock()
	defer e.revivals.mu.Unlock()
	answer, found := e.revivals.inspections[k]
	if !found || answer.session != session || answer.departed != from.Version {
		return 0, false
	}
	return answer.complete, true
}

// updateInspections follows a search of all offline chunks. It forgets the others, whose replicas
// a resync may change, and asks for the inspections that are missing.
func (s *outdatedSearch) updateInspections() {
	s.revivals.mu.Lock()
	maps.DeleteFunc(s.revivals.inspections, func(k fsm.ChunkKey, _ inspection) bool {
		_, asked := s.uninspected[k]
		return !s.inspected[k] && !asked
	})
	s.revivals.mu.Unlock()
	if len(s.uninspected) > 0 {
		s.revivals.mayInspect.Store(true)
		s.Kick()
	}
}

// beginInspections runs in the background what a report has asked for.
func (e *Engine) beginInspections(ctx context.Context) {
	r := &e.revivals
	if r.mayInspect.Swap(false) && !r.inspecting.Swap(true) {
		e.work.Go(func() {
			defer r.inspecting.Store(false)
			e.inspectOutdated(ctx)
		})
	}
}

// inspectOutdated asks about the replicas that were not inspected, for at most stepWait. The next
// report asks again for those without an answer.
func (e *Engine) inspectOutdated(ctx context.Context) {
	var all []*revival
	_ = e.leader.View(func(v *fsm.View) error { // it fails only when the leader ends
		s := e.newOutdatedSearch(v)
		s.findOffline()
		for k, version := range s.uninspected {
			if r := e.newRevival(v, k, version, scrubpb.Revive_INSPECT); r != nil {
				all = append(all, r)
			}
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(ctx, stepWait)
	defer cancel()
	_ = fanout.Run(len(all), reviveStreams, func(i int) error {
		e.inspect(ctx, all[i])
		return ctx.Err()
	})
}

// inspect takes a refusal for an answer, because that server would refuse a salvage too.
func (e *Engine) inspect(ctx context.Context, r *revival) {
	r.order.Complete = fsm.AllLayers
	result, err := orderRevive(ctx, r.session, r.order)
	if _, refused := errors.AsType[*sessions.CommandError](err); err != nil && !refused {
		return
	}
	e.revivals.mu.Lock()
	defer e.revivals.mu.Unlock()
	e.revivals.inspections[r.key] = inspection{r.session, r.order.Departed, result.GetKept()}
}
