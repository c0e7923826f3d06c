package files

import (
	"runtime"
	"sync"
	"sync/atomic"

	"pstorage/blockstore/block"
)

// gatherFrom is how many reads and writes a file must have in progress for them to be gathered.
// With fewer, hardly any would come in time.
const gatherFrom = 4

// gatherer makes batches of the requests that goroutines submit at about the same time. The kernel
// hands each request of a mount over by itself, and each batch costs a system call for every
// replica. The zero value is ready.
type gatherer struct {
	inProgress atomic.Int32
	mu         sync.Mutex
	waiting    []*block.Request
}

// begin has the requests submitted: by this goroutine, or by one that has come just before. There
// is at least one. The caller calls end when they are complete.
func (g *gatherer) begin(batch []*block.Request, submit func([]*block.Request)) {
	if g.inProgress.Add(1) < gatherFrom {
		submit(batch)
		return
	}
	if g.join(batch) {
		runtime.Gosched() // others may be about to join
		submit(g.take())
	}
}

func (g *gatherer) end() { g.inProgress.Add(-1) }

// join reports whether the requests are the first that wait.
func (g *gatherer) join(batch []*block.Request) (first bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	first = len(g.waiting) == 0
	g.waiting = append(g.waiting, batch...)
	return first
}

func (g *gatherer) take() (all []*block.Request) {
	g.mu.Lock()
	defer g.mu.Unlock()
	all, g.waiting = g.waiting, nil
	return all
}
