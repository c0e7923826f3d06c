package recovery

import (
	"context"
	"errors"
	"slices"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/review"
	"pstorage/meta/scrubpb"
)

// The layers that a salvage has set aside stay on their server until no block of the chunk is lost
// any more, or the administrator has had them restored (FormerAside).
//
// Only a sole member restores them, so that no replicas diverge. The others are resynced afterward.
// A rebuild that begins meanwhile raises the version, which ends the restoration.

// maxRestores is how many chunks are restored at a time.
const maxRestores = 4

// tendAsides begins restorations, and discards the layers that no chunk needs.
func (e *Engine) tendAsides(ctx context.Context) error {
	r := &e.revivals
	e.beginInspections(ctx)
	if !r.chosen.Swap(false) && time.Now().Before(r.nextLook) {
		return nil
	}
	r.nextLook = time.Now().Add(offlineInterval)
	var unneeded []*scrubpb.Aside
	p := e.newPlanner()
	err := p.look(func(v *fsm.View) {
		running := 0
		for a := range fsm.OutdatedOf(v).Asides {
			k := fsm.KeyOf(a.Chunk)
			switch {
			case v.LostChunks().Get(k) == nil, v.Server(a.Server).GetDropped():
				unneeded = append(unneeded, a)
			case a.Restoring && running < maxRestores:
				if r.chosen.Store(true); p.restore(k, a) {
					running++
				}
			}
		}
	})
	if err != nil {
		return err
	}
	moves := slices.DeleteFunc(slices.Clone(p.attempts), func(a *attempt) bool { return a.recreate })
	restorations := slices.DeleteFunc(p.attempts, func(a *attempt) bool { return !a.recreate })
	for _, p.attempts = range [][]*attempt{moves, restorations} { // a batch has one kind
		p.start(ctx)
	}
	if len(unneeded) > 0 && !review.Holds(e.leader) && !r.releasing.Swap(true) {
		e.work.Go(func() {
			defer r.releasing.Store(false)
			e.discard(ctx, unneeded)
		})
	}
	return nil
}

// restore plans the next step of a restoration, and reports whether the chunk is being worked on.
func (p *planner) restore(k fsm.ChunkKey, aside *scrubpb.Aside) bool {
	var c fsm.Chunk
	f, server := p.file(k.File), aside.Server
	switch {
	case p.active[k] != nil:
		return true
	case f == nil || !p.view.Chunk(k, &c) || p.clearing[k] || len(c.Syncing) > 0:
		return false
	case p.sessions.Get(server) == nil || p.pauses.on(k, server):
		return false
	case slices.Contains(c.Insync, server) && p.sessions.Sound(server, k):
		p.beginOn(server, k, &c, f).restore = aside
	case c.Member(server) || !p.may(k, &c, f) || !p.mayOverwrite(k, &c, server) || p.removing[replica{server, k}]:
		return false
	default: // the chunk has moved away from the server
		p.victims[k] = c.Insync[0]
		p.begin(k, &c, f, []target{{server, isFormer(&c, server)}}, true)
	}
	return true
}

func (e *Engine) restoreOne(ctx context.Context, a *attempt) {
	err := e.restoreAlone(ctx, a)
	if err == nil {
		err = e.release(ctx, a.restore)
	}
	good := map[*attempt]int{a: 1}
	if err != nil {
		good = nil
		e.log.Warn("cannot restore outdated layers", "volume", a.path, "chunk", a.key.Index, "server", a.restore.Server, "error", err)
	}
	e.finish([]*attempt{a}, good)
}

var errChunkChanged = errors.New("the chunk has changed")

func (e *Engine) restoreAlone(ctx context.Context, a *attempt) error {
	s := e.sessions.Get(a.restore.Server)
	order := &scrubpb.Revive{Step: scrubpb.Revive_RESTORE, Chunk: a.restore.Chunk, Departed: a.restore.Departed, Version: a.version}
	var c fsm.Chunk
	err := e.leader.View(func(v *fsm.View) error {
		f, err := v.File(a.key.File)
		if err != nil || s == nil || !v.Chunk(a.key, &c) || c.Version != a.version {
			return errChunkChanged
		}
		order.Layers, order.Blocks, order.Clone = f.Node.Layers, f.Blocks(), len(f.Node.ParentSnapshot) > 0
		return nil
	})
	if err != nil {
		return err
	}
	if others := slices.DeleteFunc(c.Members(), func(id uint32) bool { return id == s.ID }); len(others) > 0 {
		if order.Version, err = e.leaveAlone(ctx, a, others); err != nil {
			return err
		}
	}
	_, err = orderRevive(ctx, s, order)
	return err
}

// leaveAlone drops the other members, and returns the version that the last one has then.
func (e *Engine) leaveAlone(ctx context.Context, a *attempt, others []uint32) (version uint64, _ error) {
	ctx, cancel := context.WithTimeout(ctx, stepWait)
	defer cancel()
	var drop changes
	drop.add(a.key, &fsmpb.Change{Version: a.version, Drop: others})
	outcomes, err := e.leader.Alter(ctx, drop.order)
	if err != nil {
		return 0, err
	}
	e.sessions.Publish(outcomes).Wait(ctx)
	return outcomes[0].Chunk.Version, outcomes[0].Err
}

// discard has servers delete layers, and then removes the records. It skips servers that are down.
func (e *Engine) discard(ctx context.Context, all []*scrubpb.Aside) {
	for some := range slices.Chunk(all, maxBatch) {
		if e.leader.Verify(ctx) != nil {
			return
		}
		gone := slices.DeleteFunc(slices.Clone(some), func(a *scrubpb.Aside) bool { return !e.discardOne(ctx, a) })
		if len(gone) > 0 && e.release(ctx, gone...) != nil {
			return
		}
	}
}

func (e *Engine) discardOne(ctx context.Context, a *scrubpb.Aside) (gone bool) {
	s := e.sessions.Get(a.Server)
	if s == nil {
		_ = e.leader.View(func(v *fsm.View) error { gone = v.Server(a.Server).GetDropped(); return nil })
		return gone
	}
	_, err := orderRevive(ctx, s, &scrubpb.Revive{Step: scrubpb.Revive_DISCARD, Chunk: a.Chunk, Departed: a.Departed})
	return err == nil
}

func (e *Engine) release(ctx context.Context, all ...*scrubpb.Aside) error {
	return e.changeLosses(ctx, &scrubpb.LossChange{Release: all})
}

func (e *Engine) changeLosses(ctx context.Context, c *scrubpb.LossChange) error {
	_, err := e.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ChangeLosses{ChangeLosses: c}})
	return err
}
