package sim

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/blockstore"
)

// guestIdle is the pause between two requests of a guest's round.
const guestIdle = 300 * time.Millisecond

// steadyGuest uses one volume for a whole run, and opens it again after any failure. Beside the
// usual requests, it visits all chunks in turn, so that a single blocked chunk stops its progress.
type steadyGuest struct {
	host     *clientHost
	v        *volume
	retired  atomic.Bool  // it does not open the volume again
	progress atomic.Int64 // Unix nanoseconds of the last successful request of a round
	step     int          // the next request of the round
}

func newSteadyGuest(host *clientHost, v *volume) *steadyGuest { return &steadyGuest{host: host, v: v} }

func (g *steadyGuest) run() {
	for s := g.host.s; !s.stopping() && !g.retired.Load(); s.pause(guestIdle) {
		if err := g.use(); err != nil {
			s.trace.logf(g.host.name, "%v", err)
		}
	}
}

// use runs one process until it is killed, loses the volume, or the run ends.
func (g *steadyGuest) use() error {
	p, err := g.host.begin()
	if err != nil {
		return err
	}
	defer p.end()
	u, err := p.open(g.v.path, openTimeout, blockstore.OpenOptions{})
	if err != nil {
		return err
	}
	var workers sync.WaitGroup
	defer workers.Wait()
	defer p.end()
	defer close(u.stop)
	r, lost := rand.New(rand.NewPCG(g.host.rand.Uint64(), 1)), make(chan struct{})
	workers.Go(func() { u.work(r, u.request) })
	workers.Go(func() {
		defer close(lost)
		g.goRounds(&user{p: p, v: u.v, dev: u.dev, stop: u.stop, number: u.number})
	})
	select {
	case <-lost:
	case <-p.done:
	case <-g.host.s.stopped:
		return u.dev.Close()
	}
	return nil
}

// goRounds repeats each request of a round until it succeeds.
func (g *steadyGuest) goRounds(u *user) {
	for ; !isClosed(u.stop) && !u.over.Load(); time.Sleep(guestIdle) {
		round := u.round()
		if g.step %= len(round); u.succeeds(round[g.step]) {
			g.step++
			g.progress.Store(time.Now().UnixNano())
		}
	}
}

// round returns requests that write and read every chunk, and then flush.
func (u *user) round() (requests []func()) {
	for c := range u.dev.Size() / chunkSize {
		requests = append(requests,
			func() { u.put(c*chunkSectors, blockSectors, false) },
			func() { u.read(c*chunkSectors, blockSectors) })
	}
	return append(requests, u.flush)
}

// succeeds sends a request of a user that has no others in flight.
func (u *user) succeeds(request func()) bool {
	before := u.successes.Load()
	request()
	return u.successes.Load() > before
}

// watch reports a pause of more than limit that lasts beyond a deadline.
func (g *steadyGuest) watch(ctx context.Context, deadline time.Time, limit time.Duration) {
	for s := g.host.s; ctx.Err() == nil && !s.hasFound(); time.Sleep(time.Second) {
		if time.Now().After(later(deadline, time.Unix(0, g.progress.Load()).Add(limit))) {
			s.wrong("the guest of %s on %s makes no progress", g.v.path, g.host.name)
		}
	}
}
