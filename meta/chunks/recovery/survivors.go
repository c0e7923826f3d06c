package recovery

import (
	"context"
	"maps"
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
	// survivorTimeout is how long a check may delay recovery, and how long its result counts.
	survivorTimeout = time.Minute
)

// survivors verifies the other replicas of a chunk before a corrupt one is dropped or removed. They
// may be corrupt in other blocks, and only members can always repair each other (R23).
type survivors struct {
	sessions *sessions.Registry
	changed  func()
	queue    chan survivorCheck

	mu      sync.Mutex
	running map[chunkVersion]bool
	ended   map[chunkVersion]time.Time
}

type chunkVersion struct {
	key     fsm.ChunkKey
	version uint64
}

type survivorCheck struct {
	chunkVersion
	members []uint32
}

func newSurvivors(s *sessions.Registry, changed func()) *survivors {
	return &survivors{sessions: s, changed: changed, queue: make(chan survivorCheck, maxSurvivorChecks),
		running: map[chunkVersion]bool{}, ended: map[chunkVersion]time.Time{}}
}

// haveIntact reports whether a member still counts as sound after a recent check. If there was no
// such check, it starts one as soon as it can. It does not block.
func (s *survivors) haveIntact(k fsm.ChunkKey, c *fsm.Chunk) bool {
	return s.wereChecked(chunkVersion{k, c.Version}, c.Insync) &&
		slices.ContainsFunc(c.Insync, func(server uint32) bool { return s.sessions.Sound(server, k) })
}

func (s *survivors) wereChecked(id chunkVersion, members []uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.ended[id]) < survivorTimeout {
		return true
	}
	if !s.running[id] && len(s.running) < maxSurvivorChecks {
		s.running[id] = true
		s.queue <- survivorCheck{id, slices.Clone(members)}
	}
	return false
}

func (s *survivors) run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	for {
		select {
		case c := <-s.queue:
			work.Go(func() { s.check(ctx, c) })
		case <-ctx.Done():
			return
		}
	}
}

func (s *survivors) check(ctx context.Context, c survivorCheck) {
	ctx, cancel := context.WithTimeout(ctx, survivorTimeout)
	defer cancel()
	var all sync.WaitGroup
	for _, server := range c.members {
		if m := s.sessions.Get(server); m != nil && m.Health(c.key) == sessions.Sound && m.ComparesContent() {
			all.Go(func() { verifySurvivor(ctx, m, c.chunkVersion) })
		}
	}
	all.Wait()
	s.mu.Lock()
	maps.DeleteFunc(s.ended, func(_ chunkVersion, at time.Time) bool { return time.Since(at) >= survivorTimeout })
	delete(s.running, c.chunkVersion)
	s.ended[c.chunkVersion] = time.Now()
	s.mu.Unlock()
	s.changed()
}

// verifySurvivor ignores errors, because a missing replica is the greater risk.
func verifySurvivor(ctx context.Context, s *sessions.Session, id chunkVersion) {
	examine := &scrubpb.Examine{Chunk: &scrubpb.Chunk{File: id.key.File, Index: id.key.Index}, Version: id.version, Mode: scrubpb.Examine_VERIFY}
	r, _ := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Examine{Examine: examine}}, survivorTimeout)
	if r.GetExamined().GetCorruptBlocks() > 0 {
		s.SetHealth(id.key, sessions.Corrupt) // the server's own report may arrive later
	}
}
