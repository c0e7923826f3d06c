package recovery

import (
	"context"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// A corrupt member has missed no write, and most of its blocks are intact. If its chunk has a
// single other copy, it is therefore repaired in place, and dropped only if that fails (R10keep).

const (
	// maxRepairs is how many replicas are repaired at a time.
	maxRepairs = 16
	// repairTimeout bounds one attempt, including its wait behind the server's other verifications.
	repairTimeout = time.Minute
)

// RepairsInPlace reports whether a corrupt member of a chunk is repaired instead of being dropped.
func (e *Engine) RepairsInPlace(k fsm.ChunkKey, c *fsm.Chunk, server uint32) bool {
	others := e.soundMembers(k, c)
	if e.sessions.Sound(server, k) {
		others--
	}
	s := e.sessions.Get(server)
	return others == 1 && s != nil && s.Crash(k).Cause == sessions.Sound && !e.leader.LeftOut().Has(rules.R10keep)
}

// Repair has replicas repaired in which the holder has read corrupt blocks.
func (e *Engine) Repair(server uint32, file uint64, indices []uint32) {
	s := e.sessions.Get(server)
	if s == nil || len(indices) == 0 {
		return
	}
	for _, index := range indices {
		s.SetHealth(fsm.ChunkKey{File: file, Index: index}, sessions.Corrupt)
	}
	e.Kick()
}

// isRepairing starts the repair of corrupt members that the chunk needs, and reports whether one
// may still succeed. It does not block.
func (e *Engine) isRepairing(k fsm.ChunkKey, c *fsm.Chunk, corrupt []uint32, up map[uint32]*sessions.Session) (pending bool) {
	for _, server := range corrupt {
		if !e.RepairsInPlace(k, c, server) {
			continue
		}
		order := &metapb.Mend{Chunk: &metapb.ChunkAt{File: k.File, Index: k.Index, Version: c.Version}}
		for _, other := range c.Insync {
			if s := up[other]; s != nil && other != server && s.Crash(k).Cause == sessions.Sound {
				order.Others = append(order.Others, s.Address)
			}
		}
		id := checkID{key: k, version: c.Version, leaving: server}
		state := e.repairs.state(id, func(ctx context.Context) error { return repairInPlace(ctx, up[server], k, order) })
		if state == checkPassed { // it has become corrupt again
			e.repairs.forget(id)
		}
		pending = pending || state != checkFailed
	}
	return pending
}

func repairInPlace(ctx context.Context, s *sessions.Session, k fsm.ChunkKey, order *metapb.Mend) error {
	ctx, cancel := context.WithTimeout(ctx, repairTimeout)
	defer cancel()
	if _, err := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Mend{Mend: order}}, survivorStall); err != nil {
		return err
	}
	s.Damaged.Set(k, false)
	s.Clear(k)
	return nil
}
