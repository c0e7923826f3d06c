package recovery

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// commit makes targets in sync that have pulled everything, unless they are not syncing from this
// attempt any more.
func (e *Engine) commit(ctx context.Context, some []pulled, good map[*attempt]int) {
	ready := map[*attempt][]uint32{}
	for _, p := range some {
		if p.err != nil {
			if !p.a.interrupted.Load() && ctx.Err() == nil {
				e.log.Info("rebuild failed", "server", p.target, "file", p.a.key.File, "chunk", p.a.key.Index, "error", p.err)
			}
			var source sourceError
			p.a.spared = p.a.spared || errors.As(p.err, &source) || errors.Is(p.err, sessions.ErrGone)
			p.a.fail(p.target)
			continue
		}
		ready[p.a] = append(ready[p.a], p.target)
	}
	var promotions changes
	byKey := map[fsm.ChunkKey]*attempt{}
	for a, targets := range ready {
		promotions.add(a.key, &fsmpb.Change{Version: a.version, Promote: targets})
		byKey[a.key] = a
	}
	if promotions.count == 0 {
		return
	}
	outcomes, err := e.leader.Alter(ctx, promotions.order)
	if err != nil {
		e.log.Warn("recovery", "step", "commit rebuilt replicas", "error", err)
	}
	done := map[*attempt][]uint32{}
	for i := range outcomes {
		if a := byKey[outcomes[i].Key]; outcomes[i].Err == nil {
			done[a] = ready[a]
			good[a] += len(ready[a])
		}
	}
	for a, targets := range ready {
		if done[a] == nil {
			a.interrupted.Store(true)
			for _, t := range targets {
				a.fail(t)
			}
		}
	}
	e.promote(done)
}

// promote tells servers that their replicas are in sync now. If a server cannot promote its
// replica, that counts as damaged.
func (e *Engine) promote(done map[*attempt][]uint32) {
	chunks, urgent := map[uint32][]*metapb.ChunkAt{}, false
	for a, targets := range done {
		urgent = a.urgent // the same for the whole batch
		for _, t := range targets {
			chunks[t] = append(chunks[t], a.at())
		}
	}
	for server, list := range chunks {
		s := e.sessions.Attached(server)
		if s == nil {
			continue // the server learns it when it attaches; one that is only silent still has its session
		}
		p := s.Promote(list, urgent)
		e.metrics.rebuilt.Add(float64(len(list)))
		e.work.Go(func() { e.promoted(s, list, p, urgent) })
	}
}

// promoted waits for the answers. If the holder has had another replica dropped meanwhile, and
// bumped this one, the server promotes it at the new version. That cannot affect a later rebuild of
// the replica: a replica which is being rebuilt is no member in sync, and has a higher version than
// any at which it was one.
func (e *Engine) promoted(s *sessions.Session, list []*metapb.ChunkAt, p sessions.Pending, urgent bool) {
	var failed failures
	defer func() { failed.log(e.log, "cannot activate rebuilt replicas", s.ID) }()
	for len(list) > 0 {
		var again []*metapb.ChunkAt
		var good []fsm.ChunkKey
		for i, err := range p.Errs() {
			k := fsm.ChunkKey{File: list[i].File, Index: list[i].Index}
			if err == nil {
				good = append(good, k)
				continue
			}
			switch version, member := e.inSync(k, s.ID); {
			case member && version > list[i].Version:
				again = append(again, &metapb.ChunkAt{File: k.File, Index: k.Index, Version: version})
			case member:
				failed.add(k, err)
				s.SetHealth(k, sessions.Missing)
				e.Kick()
			}
		}
		e.arrived(good)
		if list = again; len(list) > 0 {
			s.BumpVersions(list, urgent) // the holder may have done so already
			p = s.Promote(list, urgent)
		}
	}
}

// inSync returns the chunk's version, and whether the server is one of its in-sync members.
func (e *Engine) inSync(k fsm.ChunkKey, server uint32) (version uint64, member bool) {
	err := e.leader.View(func(v *fsm.View) error {
		var c fsm.Chunk
		if v.Chunk(k, &c) {
			version, member = c.Version, slices.Contains(c.Insync, server)
		}
		return nil
	})
	return version, err == nil && member
}

// undo drops targets that have failed, and bumps the members to the next version.
func (e *Engine) undo(ctx context.Context, batch []*attempt) {
	var drops changes
	for _, a := range batch {
		if len(a.lost) > 0 {
			drops.add(a.key, &fsmpb.Change{Version: a.version, Drop: slices.Clone(a.lost)})
		}
	}
	if drops.count == 0 {
		return
	}
	outcomes, err := e.leader.Alter(ctx, drops.order)
	if err != nil {
		return // the next pass, or the next leader, finds them
	}
	e.sessions.Publish(outcomes)
}

// finish removes attempts. A chunk whose attempt has failed pauses for a while.
func (e *Engine) finish(over []*attempt, good map[*attempt]int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, a := range over {
		a.cancel()
		a.releaseSpace()
		delete(e.active, a.key)
		for _, t := range a.planned {
			if e.targets[t.server]--; e.targets[t.server] == 0 {
				delete(e.targets, t.server)
			}
		}
		switch {
		case good[a] == len(a.planned):
			for _, t := range a.planned {
				e.pauses.rebuilt(a.key, t.server)
			}
			e.setbacks.rebuilt(a.key)
			continue
		case a.interrupted.Load():
			e.pauses.interrupted(a.key)
			time.AfterFunc(interruptPause, e.Kick)
		case a.spared && e.pauses.hampered(a.key):
			time.AfterFunc(interruptPause, e.Kick)
			e.metrics.failed.Inc()
		default:
			for _, t := range a.planned {
				e.pauses.failed(a.key, t.server)
			}
			e.setbacks.failed(a)
			e.metrics.failed.Inc()
		}
		e.news.failed = append(e.news.failed, a.key)
	}
}

// failures collects the errors of one server for a single line in the log, since there may be
// thousands.
type failures struct {
	first fsm.ChunkKey
	err   error
	count int
}

func (f *failures) add(k fsm.ChunkKey, err error) {
	if f.count++; f.count == 1 {
		f.first, f.err = k, err
	}
}

func (f *failures) log(log *slog.Logger, what string, server uint32) {
	if f.count > 0 {
		log.Warn(what, "server", server, "chunks", f.count, "file", f.first.File, "chunk", f.first.Index, "error", f.err)
	}
}
