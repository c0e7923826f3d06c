package recovery

import (
	"context"
	"log/slog"
	"maps"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
)

const (
	// passedFor and failedFor are how long the result of a check counts.
	passedFor = time.Minute
	failedFor = 10 * time.Second
	// A check is attempted several times, because servers learn of a new version after its commit.
	checkAttempts = 3
	checkPause    = 250 * time.Millisecond
)

// checkState is what is known of a check.
type checkState int

const (
	checkPending checkState = iota
	checkPassed
	checkFailed
)

// checkID names a check. Its result holds only for the members of one version.
type checkID struct {
	key     fsm.ChunkKey
	version uint64
	leaving uint32 // the server, if the check depends on it
	sound   string // lists the sound members, if the check passes with any one of them
}

type checkResult struct {
	state checkState
	until time.Time
}

// checks runs the checks that precede the removal of a replica, while passes continue.
type checks struct {
	log     *slog.Logger
	changed func()
	queue   chan func(context.Context) // its capacity is how many run at a time

	mu      sync.Mutex
	running map[checkID]bool
	results map[checkID]checkResult
}

func newChecks(limit int, log *slog.Logger, changed func()) *checks {
	return &checks{log: log, changed: changed, queue: make(chan func(context.Context), limit),
		running: map[checkID]bool{}, results: map[checkID]checkResult{}}
}

// state returns the recent result of a check. Without one, it starts the check if it can. It does
// not block.
func (c *checks) state(id checkID, check func(context.Context) error) checkState {
	c.mu.Lock()
	defer c.mu.Unlock()
	if r := c.results[id]; time.Now().Before(r.until) {
		return r.state
	}
	if !c.running[id] && len(c.running) < cap(c.queue) {
		c.running[id] = true
		c.queue <- func(ctx context.Context) { c.perform(ctx, id, check) }
	}
	return checkPending
}

// forget makes the next call of state repeat a check.
func (c *checks) forget(id checkID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.results, id)
}

func (c *checks) run(ctx context.Context) {
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() { retry.Every(ctx.Done(), passedFor, nil, c.expire) })
	for {
		select {
		case perform := <-c.queue:
			work.Go(func() { perform(ctx) })
		case <-ctx.Done():
			return
		}
	}
}

func (c *checks) perform(ctx context.Context, id checkID, check func(context.Context) error) {
	err := check(ctx)
	for attempt := 1; err != nil && attempt < checkAttempts; attempt++ {
		if retry.Sleep(ctx, checkPause) != nil {
			return
		}
		err = check(ctx)
	}
	r := checkResult{checkPassed, time.Now().Add(passedFor)}
	if err != nil {
		r = checkResult{checkFailed, time.Now().Add(failedFor)}
		c.log.Info("cannot verify or repair a replica", "file", id.key.File, "chunk", id.key.Index, "error", err)
	}
	c.mu.Lock()
	delete(c.running, id)
	c.results[id] = r
	c.mu.Unlock()
	c.changed()
}

func (c *checks) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.results, func(_ checkID, r checkResult) bool { return time.Now().After(r.until) })
}
