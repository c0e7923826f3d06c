package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

const (
	// maxSurvivorChecks is how many chunks are checked at a time.
	maxSurvivorChecks = 16
	// survivorStall is how long a server may report no progress on a check.
	survivorStall = time.Minute
	// dropDelay is how long a check may delay a client's drop, for which writes may be waiting.
	dropDelay = 2 * time.Second
)

// survivors verifies the other replicas of a chunk before a corrupt one is dropped or removed. They
// may be corrupt in other blocks, and only members can always repair each other (R23).
type survivors struct {
	*checks
	sessions *sessions.Registry
}

// haveIntact reports whether a member has passed a recent check, and one still counts as sound. If
// there was no such check, it starts one as soon as it can. It does not block.
func (s survivors) haveIntact(k fsm.ChunkKey, c *fsm.Chunk) bool {
	return slices.ContainsFunc(c.Insync, func(server uint32) bool { return s.sessions.Sound(server, k) }) && s.check(k, c) == checkPassed
}

func (s survivors) check(k fsm.ChunkKey, c *fsm.Chunk) checkState {
	members := slices.Clone(c.Insync)
	sound := slices.DeleteFunc(slices.Clone(members), func(server uint32) bool { return !s.sessions.Sound(server, k) })
	id := checkID{key: k, version: c.Version, sound: fmt.Sprint(sound)}
	return s.state(id, func(ctx context.Context) error { return s.verifyAll(ctx, id, members) })
}

// beforeRebuild returns the check that a rebuild onto a former member needs. The server
// deletes a damaged replica first, which may have the only good copy of some block.
func (s survivors) beforeRebuild(k fsm.ChunkKey, c *fsm.Chunk, former uint32) checkState {
	if m := s.sessions.Get(former); m != nil && !m.Damaged.Has(k) {
		return checkPassed
	}
	return s.check(k, c)
}

// VerifyOthers verifies the other members of chunks from which a client wants to drop a damaged
// replica, for at most dropDelay. If all of them prove corrupt, MayDrop then refuses.
func (e *Engine) VerifyOthers(ctx context.Context, damaged uint32, file uint64, indices []uint32) {
	others := map[checkID][]uint32{}
	_ = e.leader.View(func(v *fsm.View) error {
		for _, index := range indices[:min(len(indices), maxSurvivorChecks)] {
			var c fsm.Chunk
			if k := (fsm.ChunkKey{File: file, Index: index}); v.Chunk(k, &c) && slices.Contains(c.Insync, damaged) {
				others[checkID{key: k, version: c.Version}] = slices.DeleteFunc(slices.Clone(c.Insync), func(s uint32) bool { return s == damaged })
			}
		}
		return nil
	})
	ctx, cancel := context.WithTimeout(ctx, dropDelay)
	defer cancel()
	var all sync.WaitGroup
	for id, members := range others {
		if s := e.sessions.Get(damaged); s != nil {
			s.Damaged.Set(id.key, true) // the server's own report may arrive later
		}
		all.Go(func() { _ = e.survivors.verifyAll(ctx, id, members) })
	}
	all.Wait()
}

// verifyAll succeeds if any member is intact.
func (s survivors) verifyAll(ctx context.Context, id checkID, members []uint32) error {
	errs := make([]error, len(members))
	var all sync.WaitGroup
	for i, server := range members {
		all.Go(func() { errs[i] = s.verify(ctx, id, server) })
	}
	if all.Wait(); slices.Contains(errs, nil) {
		return nil
	}
	return errors.Join(errs...)
}

func (s survivors) verify(ctx context.Context, id checkID, server uint32) error {
	m := s.sessions.Get(server)
	if m == nil || m.Health(id.key) != sessions.Sound {
		return fmt.Errorf("chunk server %d is down or has no healthy replica", server)
	}
	examine := &scrubpb.Examine{Chunk: &scrubpb.Chunk{File: id.key.File, Index: id.key.Index}, Version: id.version, Mode: scrubpb.Examine_VERIFY}
	r, err := m.Do(ctx, &metapb.Command{Command: &metapb.Command_Examine{Examine: examine}}, survivorStall)
	if r.GetExamined().GetCorruptBlocks() > 0 {
		m.SetHealth(id.key, sessions.Corrupt) // the server's own report may arrive later
		return fmt.Errorf("the replica on chunk server %d is corrupt", server)
	}
	return err
}
