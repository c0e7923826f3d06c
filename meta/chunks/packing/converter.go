package packing

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/fsm"
	"pstorage/meta/packpb"
)

const (
	// walkPause is the least time between two walks through the chunks.
	walkPause = 5 * time.Second
	// walkBatch is how many chunks are surveyed together.
	walkBatch = 256
	// workFor is the least time for which the chunks of one walk are worked on.
	workFor = time.Minute
	// A job runs for every serversPerJob chunk servers that are up, and at least one.
	serversPerJob = 3
	// A chunk is left alone for failurePause after a job has failed. It is not packed for shelfPause
	// if it exceeds the limits of a pack, or if its replicas differ.
	failurePause = 30 * time.Second
	shelfPause   = time.Hour
)

// converter walks through the chunks of the volumes that use packs, and converts those that need
// it.
type converter struct {
	*cluster
	isLost func(pack uint64) bool // some of its data cannot come back
	woken  chan struct{}
	ended  chan struct{} // a job has
	jobs   sync.WaitGroup

	mu       sync.Mutex
	active   map[fsm.ChunkKey]bool
	paused   map[fsm.ChunkKey]time.Time // until when
	shelved  map[fsm.ChunkKey]time.Time // until when
	progress map[uint64]*progress       // by file, as of the last walk
	failed   map[uint64]failedRestore   // by file
	totals   struct{ packed, repacked, unpacked uint64 }
}

// progress is what a walk has found in a file.
type progress struct {
	scheme       packpb.Scheme
	replicas     uint64
	pending, hot uint64
	own, dead    uint64 // bytes in the replicas of packed chunks, and bytes in packs that nothing shows
	obstacle     string // to packing
	crowded      error  // why a chunk cannot be unpacked
	unrestored   error  // why the restore of a chunk cannot start
	parities     parities
}

func newConverter(c *cluster, isLost func(uint64) bool) *converter {
	return &converter{cluster: c, isLost: isLost, woken: make(chan struct{}, 1), ended: make(chan struct{}, 1),
		active: map[fsm.ChunkKey]bool{}, paused: map[fsm.ChunkKey]time.Time{}, shelved: map[fsm.ChunkKey]time.Time{},
		failed: map[uint64]failedRestore{}}
}

func (c *converter) wake() { retry.Wake(c.woken) }

func (c *converter) run(ctx context.Context) {
	defer c.jobs.Wait()
	var previous time.Duration
	for ctx.Err() == nil {
		began := time.Now()
		queue := c.walk(ctx)
		// A single long walk has measured a new volume or waited for a server, which will not recur.
		took := time.Since(began)
		rest := searchShare * min(took, previous)
		previous, began = took, time.Now()
		if finished := c.work(ctx, queue, max(workFor, rest)); !finished {
			continue
		}
		timer := time.NewTimer(max(walkPause, rest-time.Since(began)))
		select {
		case <-ctx.Done():
		case <-c.woken:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// files returns the files that have packs, or are to get some.
func (c *converter) files() (files []uint64) {
	_ = c.leader.View(func(v *fsm.View) error { // after an error, the next walk tries again
		c.forgetEndedRecoveries(v)
		if v.Count(fsm.Encoded) == 0 && v.Packs().Usage(0).Packs == 0 {
			return nil
		}
		for file := range v.IDs(fsm.Chunked) {
			if v.Policy(file, v.Node(file)).Scheme() != (packpb.Scheme{}) || v.Packs().Usage(file).Packs > 0 {
				files = append(files, file)
			}
		}
		return nil
	})
	return files
}

// walk returns the chunks to convert.
func (c *converter) walk(ctx context.Context) *backlog {
	found, queue := map[uint64]*progress{}, &backlog{}
	for _, file := range c.files() {
		found[file] = &progress{}
		for from, more := uint32(0), true; more && ctx.Err() == nil; {
			var some []candidate
			some, from, more = c.walkBatch(ctx, file, from, found[file])
			queue.add(some...)
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.progress = found
	over := func(_ fsm.ChunkKey, until time.Time) bool { return time.Now().After(until) }
	maps.DeleteFunc(c.paused, over)
	maps.DeleteFunc(c.shelved, over)
	return queue
}

func (c *converter) walkBatch(ctx context.Context, file uint64, from uint32, p *progress) (found []candidate, next uint32, more bool) {
	sv, seen := &survey{cluster: c.cluster}, 0
	busy := func(k fsm.ChunkKey) bool { // a survey would cancel the seals of its job
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.active[k] {
			p.pending++
		}
		return c.active[k]
	}
	err := c.leader.View(func(v *fsm.View) error {
		sv.read(v, file, from, busy, func(index uint32) bool {
			seen++
			next, more = index, seen > walkBatch
			return !more
		})
		if p.scheme, p.replicas = sv.policy.Scheme(), uint64(sv.policy.Norm); from == 0 && p.scheme != (packpb.Scheme{}) {
			p.obstacle = c.obstacle(v, sv.policy)
		}
		return nil
	})
	if err != nil {
		return nil, 0, false
	}
	sv.ask(ctx)
	if err := sv.release(ctx); err != nil {
		return nil, 0, false
	}
	sv.measure(ctx)
	fleet, _ := c.fleet() // after an error, the job reports the lack of space
	for _, s := range sv.subjects {
		a := c.decide(s)
		if p.add(s, a); a == unpack && p.crowded == nil {
			if err := c.checkUnpack(s, fleet); !errors.Is(err, errBusy) {
				p.crowded = err
			}
		}
		if p.unrestored == nil {
			p.unrestored = s.checkRestore()
		}
		if a == restore && !s.closed {
			continue
		}
		mayPack := p.obstacle == "" && !s.guarded
		if a == pack && mayPack && s.shardDemand().rank == balance.Background { // keeps a pause on record between the attempts
			c.pick(fleet, c.candidates(fleet), s.scheme.Shards(), wantOf(sv.policy, s.scheme, c.leader.Settings()), nil, s.shardDemand())
		}
		if (a == unpack || a == restore || mayPack && (a == pack || a == compare)) && !c.isListed(c.paused, s.key) {
			found = append(found, candidate{s.key, s.gain(a)})
		}
	}
	return found, next, more
}

// decide returns what is to be done with a chunk now.
func (c *converter) decide(s *subject) action {
	a := c.need(s)
	if a == hot && (s.quiet() || s.closed) {
		a = compare
	}
	if a != unpack && a != restore && c.isListed(c.shelved, s.key) {
		return choose(s.settled && s.outdated(), unpack)
	}
	return a
}

// need is facts.decide for a chunk of which less may be known.
func (c *converter) need(s *subject) action {
	unwanted := s.scheme == packpb.Scheme{}
	switch {
	case !s.settled, s.held && !c.salvages(s):
		return keep
	case len(s.packs) > 0 && (unwanted || c.salvages(s)):
		return unpack
	case s.recovering() != nil && !s.intact:
		return restore
	case !s.measured:
		return choose(!unwanted && !s.clean, hot)
	}
	return s.decide()
}

func (c *converter) salvages(s *subject) bool {
	return slices.ContainsFunc(s.packs, func(p *packpb.Pack) bool { return c.isLost(p.Identity.Id) })
}

func (p *progress) add(s *subject, a action) {
	p.parities.add(s.recorded)
	switch {
	case a == hot:
		p.hot++
	case a != keep, !s.settled && (len(s.recorded) == 0) != (s.scheme == packpb.Scheme{}):
		p.pending++
	}
	if s.measured && len(s.packs) > 0 {
		p.own += s.own
		p.dead += max(s.packs[0].DataSize+s.own, s.live) - s.live
	}
}

func (c *converter) isListed(until map[fsm.ChunkKey]time.Time, k fsm.ChunkKey) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return time.Now().Before(until[k])
}

// work starts a job for one chunk after the other, and reports whether it has reached the last. It
// stops at a time limit. After the ranked chunks, it also stops if something has changed.
func (c *converter) work(ctx context.Context, queue *backlog, limit time.Duration) (finished bool) {
	end, started := time.Now().Add(limit), 0
	for k := range queue.drain {
		if started++; started > maxRanked && len(c.woken) > 0 {
			<-c.woken
			return false
		}
		for !c.begin(k) {
			select {
			case <-c.ended:
			case <-ctx.Done():
				return false
			}
		}
		c.jobs.Go(func() {
			j := &conversion{converter: c, key: k}
			c.finish(j, j.run(ctx))
		})
		if time.Now().After(end) || ctx.Err() != nil {
			return false
		}
	}
	return true
}

func (c *converter) begin(k fsm.ChunkKey) bool {
	limit := max(1, len(c.sessions.Up())/serversPerJob)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.active) >= limit {
		return false
	}
	c.active[k] = true
	return true
}

func (c *converter) finish(j *conversion, err error) {
	if err != nil && !errors.Is(err, context.Canceled) {
		c.log.Info("chunk conversion postponed", "file", j.key.File, "chunk", j.key.Index, "error", err)
	}
	defer retry.Wake(c.ended)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.active, j.key)
	if j.did == restore {
		c.noteRestore(j.key, err)
	}
	p := cmp.Or(c.progress[j.key.File], &progress{})
	switch {
	case j.shelved:
		c.shelved[j.key] = time.Now().Add(shelfPause)
	case err != nil:
		c.paused[j.key] = time.Now().Add(failurePause)
	case j.did == unpack:
		c.totals.unpacked++
	case j.did == pack && j.wasPacked:
		c.totals.repacked++
	case j.did == pack:
		c.totals.packed++
	}
	if err == nil && j.did != compare && p.pending > 0 {
		p.pending--
	}
}
