// Package load measures the processor time, memory and log writes of a metadata server.
package load

import (
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"pstorage/meta/metapb"
)

// loadInterval is the shortest time that a load is measured over.
const loadInterval = 3 * time.Second

// Meter measures the work of a metadata server.
type Meter struct {
	written func() (uint64, time.Duration) // of the log's store
	started time.Time

	mu     sync.Mutex
	at     time.Time // of the last measurement
	writes uint64
	took   time.Duration
	cpu    time.Duration
	last   *metapb.MdsLoad
}

// NewMeter starts measuring. written returns the number of log writes so far, and their duration.
func NewMeter(written func() (uint64, time.Duration)) *Meter {
	l := &Meter{written: written, started: time.Now(), at: time.Now(), cpu: processorTime()}
	l.writes, l.took = written()
	return l
}

// Measure returns the load over the last seconds.
func (l *Meter) Measure() *metapb.MdsLoad {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if passed := now.Sub(l.at); l.last == nil || passed >= loadInterval {
		writes, took := l.written()
		cpu := processorTime()
		seconds := max(passed.Seconds(), 1)
		l.last = &metapb.MdsLoad{
			Memory: residentMemory(), LogTime: min((took-l.took).Seconds()/seconds, 1),
			Commits: float64(writes-l.writes) / seconds, Cpu: (cpu - l.cpu).Seconds() / seconds,
		}
		l.at, l.writes, l.took, l.cpu = now, writes, took, cpu
	}
	return &metapb.MdsLoad{
		UptimeSeconds: uint64(now.Sub(l.started).Seconds()), Memory: l.last.Memory,
		LogTime: l.last.LogTime, Commits: l.last.Commits, Cpu: l.last.Cpu,
	}
}

// processorTime returns the processor time that the process has used.
func processorTime() time.Duration {
	var u syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &u) != nil {
		return 0
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// residentMemory returns the size of the process's resident set, or, where the system does not
// tell, the memory that the Go runtime has taken.
func residentMemory() uint64 {
	text, err := os.ReadFile("/proc/self/statm")
	fields := strings.Fields(string(text))
	if err == nil && len(fields) > 1 {
		if pages, err := strconv.ParseUint(fields[1], 10, 64); err == nil {
			return pages * uint64(os.Getpagesize())
		}
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.Sys
}
