package recovery

import (
	"context"
	"slices"
	"time"

	"pstorage/internal/fanout"
	"pstorage/internal/retry"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/internal/review"
	"pstorage/meta/metapb"
)

const (
	// sweepBatch is the most chunks that are removed from one server at a time.
	sweepBatch = 4096
	// removeBatch is the most replicas that one command removes. The command has to end well before
	// the server would count as silent, and requests for new replicas wait behind it.
	removeBatch = 32
	// maxSwept is how many servers are swept at a time. Each command costs a check of the leadership.
	maxSwept = 64
	// maxGraces bounds how many stale replicas wait for the end of their grace period at a time.
	maxGraces = 100_000
)

// replica is a chunk on a server.
type replica struct {
	server uint32
	key    fsm.ChunkKey
}

// sweeper orders servers to remove replicas that belong to nothing (R12).
type sweeper struct {
	*Engine
	graces map[replica]time.Time // stale replicas of whole chunks, with the time since when they are that
}

// Sweep has the replicas of deleted files removed without delay. It does not block.
func (e *Engine) Sweep() { retry.Wake(e.sweepNow) }

func (e *Engine) sweepLoop(ctx context.Context) {
	s := &sweeper{Engine: e, graces: map[replica]time.Time{}}
	retry.Every(ctx.Done(), sweepInterval, e.sweepNow, func() {
		if !review.Holds(e.leader) {
			s.sweep(ctx)
		}
	})
}

func (s *sweeper) sweep(ctx context.Context) {
	s.onEachServer(func(session *sessions.Session) {
		s.sweepGarbage(ctx, session)
		s.sweepLeftovers(ctx, session)
	})
	s.pauses.forget()
	s.setbacks.forget()
	remove, forget := s.ripe()
	s.onEachServer(func(session *sessions.Session) {
		if keys := remove[session.ID]; len(keys) > 0 {
			s.removeStale(ctx, session.ID, keys)
		}
	})
	for server, keys := range forget {
		if err := s.leader.Forget(ctx, server, keys); err != nil {
			return
		}
		s.sessions.Forgotten(server, keys) // the server may have reported them again meanwhile
	}
}

// onEachServer calls f for the servers that are up, in parallel.
func (s *sweeper) onEachServer(f func(*sessions.Session)) {
	up := s.sessions.Up()
	_ = fanout.Run(len(up), maxSwept, func(i int) error { f(up[i]); return nil })
}

// sweepGarbage removes a server's replicas of deleted files.
func (s *sweeper) sweepGarbage(ctx context.Context, session *sessions.Session) {
	for ctx.Err() == nil {
		var keys []fsm.ChunkKey
		var blocks []fsm.Block
		err := s.leader.View(func(v *fsm.View) error {
			v.Garbage(session.ID, func(b *fsm.Block) bool {
				blocks = append(blocks, *b)
				b.Each(func(index uint32) bool {
					keys = append(keys, fsm.ChunkKey{File: b.File, Index: index})
					return true
				})
				return len(keys) < sweepBatch
			})
			return nil
		})
		if err != nil || len(keys) == 0 {
			return
		}
		if _, ok := s.remove(ctx, session, keys); !ok {
			return
		}
		if err := s.leader.Swept(ctx, session.ID, blocks); err != nil {
			return
		}
	}
}

// remove orders a server to remove replicas. Before each command this server verifies that it still
// leads. It returns the replicas that are gone, and whether all are. Replicas that are being
// prepared stay: that was decided before the file was deleted, and the preparation will fail.
func (e *Engine) remove(ctx context.Context, session *sessions.Session, keys []fsm.ChunkKey) (gone []fsm.ChunkKey, all bool) {
	all = true
	for some := range slices.Chunk(keys, removeBatch) {
		if err := e.leader.Verify(ctx); err != nil {
			return gone, false
		}
		went, p := session.Remove(some)
		all = all && len(went) == len(some)
		for i, err := range p.Wait(ctx) {
			if err != nil {
				all = false
				continue
			}
			gone = append(gone, went[i])
			session.Damaged.Set(went[i], false)
			e.metrics.removed.Inc()
		}
	}
	return gone, all
}

// sweepLeftovers removes replicas without a record, except those that may be the last ones of their
// chunks. Only those of deleted files, and abandoned shards, get no grace period.
func (s *sweeper) sweepLeftovers(ctx context.Context, session *sessions.Session) {
	keys := session.Leftovers(s.leader.Settings().RemoveGrace, sweepBatch)
	if len(keys) == 0 {
		keys = session.AbandonedShards(sweepBatch)
	}
	if len(keys) == 0 {
		return
	}
	var mine []fsm.ChunkKey
	err := s.leader.View(func(v *fsm.View) error {
		mine = slices.DeleteFunc(keys, func(k fsm.ChunkKey) bool {
			var c fsm.Chunk
			exists := v.Chunk(k, &c)
			if exists && (c.Member(session.ID) || isFormer(&c, session.ID)) || v.Packs().Keeps(session.ID, k) {
				session.DropLeftover(k)
				return true
			}
			return exists && !(s.hasSound(k, &c) && s.lastIsIntact(k, &c))
		})
		return nil
	})
	if err != nil {
		return
	}
	gone, _ := s.remove(ctx, session, mine)
	for _, k := range gone {
		session.DropLeftover(k)
	}
	if len(gone) > 0 {
		s.log.Info("orphaned replicas removed", "server", session.ID, "chunks", len(gone))
	}
}

// hasSound tells whether some replica in sync is up and sound.
func (s *sweeper) hasSound(k fsm.ChunkKey, c *fsm.Chunk) bool {
	return slices.ContainsFunc(c.Insync, func(id uint32) bool { return s.sessions.Sound(id, k) })
}

// lastIsIntact reports whether a chunk can do without its stale replicas. Several members repair
// each other, but a single one is verified first (R12verify).
func (s *sweeper) lastIsIntact(k fsm.ChunkKey, c *fsm.Chunk) bool {
	return len(c.Insync) > 1 || s.survivors.haveIntact(k, c)
}

func isFormer(c *fsm.Chunk, server uint32) bool {
	return slices.ContainsFunc(c.Former, func(f fsm.FormerMember) bool { return f.Server == server })
}

// ripe looks for stale replicas of whole chunks. If the server is up, the replica is removed after
// the grace period. If it is offline, the record of the former member is removed, since the
// server's inventory will tell of the replica when it comes back. Records of corrupt replicas stay,
// except those of dropped servers. As long as no replica in sync is up and sound, nothing is
// removed, since a stale one may be the last that is left.
func (s *sweeper) ripe() (remove, forget map[uint32][]fsm.ChunkKey) {
	remove, forget = map[uint32][]fsm.ChunkKey{}, map[uint32][]fsm.ChunkKey{}
	set, seen := s.leader.Settings(), 0
	still := map[replica]time.Time{}
	_ = s.leader.View(func(v *fsm.View) error {
		dropped := map[uint32]bool{}
		for _, known := range v.Servers() {
			dropped[known.Id] = known.Dropped
		}
		v.Watch(1, fsm.ChunkKey{}, func(_ int, k fsm.ChunkKey) bool {
			var c fsm.Chunk
			if f, err := v.File(k.File); err != nil || !v.Chunk(k, &c) || len(c.Insync) < int(f.Policy.Norm) || len(c.Syncing) > 0 {
				return true
			}
			if !s.hasSound(k, &c) {
				return true
			}
			for _, former := range c.Former {
				switch s.sessions.StateOf(former.Server, set.OfflineAfter) {
				case metapb.Server_ACTIVE:
					if s.grace(still, replica{former.Server, k}, set.RemoveGrace) && s.lastIsIntact(k, &c) {
						remove[former.Server] = append(remove[former.Server], k)
					}
				case metapb.Server_OFFLINE:
					if !former.Corrupt || dropped[former.Server] {
						forget[former.Server] = append(forget[former.Server], k)
					}
				}
			}
			seen++
			return seen < scanLimit
		})
		return nil
	})
	s.graces = still
	return remove, forget
}

// grace tells whether a replica has been stale for long enough.
func (s *sweeper) grace(still map[replica]time.Time, r replica, grace time.Duration) bool {
	since, known := s.graces[r]
	if !known {
		since = time.Now()
	}
	if len(still) < maxGraces {
		still[r] = since
	}
	return time.Since(since) >= grace
}

// removeStale removes stale replicas, and the records of these former members.
func (e *Engine) removeStale(ctx context.Context, server uint32, keys []fsm.ChunkKey) {
	for some := range slices.Chunk(keys, sweepBatch) {
		some = e.beginRemoval(server, some)
		ok := e.removeAndForget(ctx, server, some)
		e.endRemoval(server, some)
		if !ok {
			return
		}
	}
	e.Kick()
}

func (e *Engine) removeAndForget(ctx context.Context, server uint32, keys []fsm.ChunkKey) bool {
	session := e.sessions.Get(server)
	if session == nil {
		return false
	}
	gone, _ := e.remove(ctx, session, keys)
	return len(gone) > 0 && e.leader.Forget(ctx, server, gone) == nil
}

// beginRemoval keeps rebuilds off replicas that are about to be removed. Otherwise a rebuild could
// begin after the removal and before that is committed; if it then failed, it would leave a replica
// without a record. beginRemoval returns the chunks that are not being rebuilt already.
func (e *Engine) beginRemoval(server uint32, keys []fsm.ChunkKey) (free []fsm.ChunkKey) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, k := range keys {
		if a := e.active[k]; a == nil || !a.aimsAt(server) {
			e.removing[replica{server, k}] = true
			free = append(free, k)
		}
	}
	return free
}

func (e *Engine) endRemoval(server uint32, keys []fsm.ChunkKey) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, k := range keys {
		delete(e.removing, replica{server, k})
	}
}

// removeMembers violates R12, for tests: it removes replicas while the chunk table still counts on
// them.
func (m *mover) removeMembers(ctx context.Context) {
	for k, server := range m.leave {
		m.sessions.RemoveUnchecked(ctx, server, k, stepWait)
	}
}
