package scrub

import (
	"context"
	"errors"
	"slices"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// maxLooked is the most bad replicas of a server, and bad chunks, that one pass examines.
	maxLooked = 256
	// repairPause is the pause before the next attempt on a chunk of which some blocks are bad in
	// every replica.
	repairPause = 10 * time.Minute
	// maxFound bounds the bad chunks that are remembered.
	maxFound = 100_000
	// searchShare bounds the share of the time that is spent on finding replicas to repair.
	searchShare = 20
)

// repair has a server repair its bad replicas, unless it is still busy with that.
func (e *Engine) repair(ctx context.Context, s *sessions.Session, set config.Settings) {
	bad := s.Bad(maxLooked)
	if len(bad) == 0 {
		return
	}
	e.Found(bad) // also from inventories
	e.mu.Lock()
	defer e.mu.Unlock()
	own := e.server(s.ID)
	if own.repairing {
		return
	}
	own.repairing = true
	e.work.Go(func() {
		searched := e.repairRound(ctx, s, set.VerifyRate)
		retry.Wait(ctx.Done(), min(searchShare*searched, losePause))
		e.mu.Lock()
		defer e.mu.Unlock()
		own.repairing = false
	})
}

// repairRound tries one replica after the other, and returns the time spent on choosing them. It
// ends after losePause, when the first failures are due again. A longer round could outlast their
// records, and then no block would ever be given up.
func (e *Engine) repairRound(ctx context.Context, s *sessions.Session, rate uint64) (searched time.Duration) {
	began, worked := time.Now(), time.Duration(0)
	bad := s.Bad(maxFound)
	e.Found(bad)
	for _, k := range e.prioritize(s.ID, bad) {
		if ctx.Err() != nil || !s.Up() || worked >= losePause {
			break
		}
		if m := e.dueJob(s.ID, k); m != nil {
			start := time.Now()
			e.repairOne(ctx, s, m, rate)
			worked += time.Since(start)
		}
	}
	return time.Since(began) - worked
}

// Found adds chunks with a bad replica to the list that is kept until they are whole.
func (e *Engine) Found(bad []fsm.ChunkKey) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, k := range bad {
		if !e.found[k] && len(e.found) < maxFound {
			e.found[k] = true
			e.metrics.found.Inc()
		}
	}
}

// prioritize puts the chunks first whose blocks may be given up now, and omits those that have just
// failed although no server was down.
func (e *Engine) prioritize(server uint32, bad []fsm.ChunkKey) []fsm.ChunkKey {
	e.mu.Lock()
	defer e.mu.Unlock()
	var first, rest []fsm.ChunkKey
	for _, k := range bad {
		switch f := e.failed[k][server]; {
		case time.Since(f.at) < losePause && f.away == 0:
		case f.left > 0 && f.away == 0:
			first = append(first, k)
		default:
			rest = append(rest, k)
		}
	}
	return append(first, rest...)
}

// dueJob returns the repair that a replica needs now, or nil.
func (e *Engine) dueJob(server uint32, k fsm.ChunkKey) (m *repairJob) {
	err := e.leader.View(func(v *fsm.View) error { m = e.judge(v, server, k); return nil })
	e.mu.Lock()
	defer e.mu.Unlock()
	if err != nil || m == nil || !e.isDue(m) {
		return nil
	}
	return m
}

// judge tells whether a member's replica is to be repaired. If another one is sound, or may become
// so when its server is back or it is cleared, recovery drops this one instead.
func (e *Engine) judge(v *fsm.View, server uint32, k fsm.ChunkKey) *repairJob {
	var c fsm.Chunk
	if !v.Chunk(k, &c) || !slices.Contains(c.Insync, server) {
		return nil
	}
	m := &repairJob{key: k, server: server, version: c.Version}
	for _, id := range c.Insync {
		s := e.sessions.Get(id)
		switch {
		case s == nil && isDropped(v, id): // by an administrator, so it does not come back
		case s == nil || s.Health(k) < sessions.Missing || s.Crash(k).MayBeCleared():
			return nil
		case id != server:
			m.others, m.beside = append(m.others, s.Address), append(m.beside, id)
		}
	}
	m.last = len(c.Syncing) == 0 && len(c.Former)+len(m.others) < fsm.MaxFormer // otherwise the record cannot have all of them
	e.formers(v, &c, m)
	return m // even without others, since clients may have rewritten the bad blocks
}

func (e *Engine) repairOne(ctx context.Context, s *sessions.Session, m *repairJob, rate uint64) {
	if m.sole {
		e.makeSole(ctx, m)
		return
	}
	if m.lose && (e.keepPacks(ctx, m) != nil || !e.giveUp(ctx, m)) {
		return
	}
	c := &metapb.Mend{Chunk: &metapb.ChunkAt{File: m.key.File, Index: m.key.Index, Version: m.version}, Others: m.others, BytesPerSecond: rate,
		Former: m.former, Lose: m.lose}
	r, err := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Mend{Mend: c}}, stall)
	var refused *sessions.CommandError
	switch {
	case errors.As(err, &refused):
		e.log.Warn("cannot repair a corrupt replica", "server", s.ID, "file", m.key.File, "chunk", m.key.Index, "error", err)
		e.hasFailed(m, r.GetLeft())
		return
	case err != nil:
		return // the server, or this leader, has ended
	}
	e.mu.Lock()
	delete(e.failed, m.key)
	e.mu.Unlock()
	e.metrics.replicasRepaired.Inc()
	s.Clear(m.key)
	e.changed()
}

// countRepaired counts chunks that had a bad replica, and have all of them sound now. It also
// forgets old failures.
func (e *Engine) countRepaired() {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.failed.expire()
	looked := 0
	_ = e.leader.View(func(v *fsm.View) error {
		for k := range e.found {
			if looked++; looked > maxLooked {
				return nil
			}
			var c fsm.Chunk
			f, err := v.File(k.File)
			switch {
			case err != nil || !v.Chunk(k, &c):
				delete(e.found, k)
			case len(c.Insync) >= int(f.Policy.Norm) && e.allSound(k, &c):
				delete(e.found, k)
				e.metrics.repaired.Inc()
				e.repaired.Add(1)
			}
		}
		return nil
	})
}

func (e *Engine) allSound(k fsm.ChunkKey, c *fsm.Chunk) bool {
	return !slices.ContainsFunc(c.Insync, func(s uint32) bool { return !e.sessions.Sound(s, k) })
}

// Repaired returns how many chunks with bad replicas were made whole.
func (e *Engine) Repaired() uint64 { return e.repaired.Load() }
