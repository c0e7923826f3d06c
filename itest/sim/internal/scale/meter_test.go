package scale

import (
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// gauge remembers its highest value.
type gauge struct {
	mu        sync.Mutex
	now, peak int
}

func (g *gauge) add(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.now += n
	g.peak = max(g.peak, g.now)
}

func (g *gauge) takePeak() (peak int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	peak, g.peak = g.peak, g.now
	return peak
}

// meteredStream counts the entries that the leader has read of an inventory, up to its last
// page. The leader cannot hold more than these.
type meteredStream struct {
	metatest.Stream
	read  atomic.Int64
	total *gauge
}

func (s *meteredStream) Recv() (*metapb.FromServer, error) {
	m, err := s.Stream.Recv()
	page := m.GetInventory()
	s.read.Add(int64(len(page.GetReplicas())))
	if s.total.add(len(page.GetReplicas())); err != nil || page.GetLast() {
		s.total.add(-int(s.read.Swap(0)))
	}
	return m, err
}

// searched returns how many chunks the present leader has read in searches for moves.
func (c *cluster) searched() int {
	r := prometheus.NewRegistry()
	r.MustRegister(c.Leader())
	families, err := r.Gather()
	for _, f := range families {
		if f.GetName() == "pstorage_mds_recovery_searched_chunks_total" {
			return int(f.Metric[0].Counter.GetValue())
		}
	}
	c.T.Fatalf("the metric is missing: %v", err)
	return 0
}

// cpuTime includes the simulated servers. It depends on the machine, so it is only logged.
func cpuTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u) // fails only for invalid arguments
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()).Round(time.Millisecond)
}

func liveHeap() int {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
