// Package activity averages what a daemon did lately, for its reports to the metadata servers.
//
// # DESIGN
//
// A daemon counts what it does, and looks at its counters when it reports, about once a second. The
// report has the difference to the counters of Span ago. So the data path only counts, the leader
// keeps nothing but the last report of each daemon, and a new leader has all averages at once.
//
// No goroutines, no locks: whoever sends the reports owns the windows.
package activity

import (
	"time"

	"pstorage/meta/metapb"
)

const (
	// Span is the time over which averages are taken.
	Span = 20 * time.Second
	// step is how far apart counters are that a window keeps. It bounds the window to about Span/step
	// of them.
	step = 900 * time.Millisecond
)

// Window keeps counters of the last Span. The zero value is ready for use.
type Window[C any] struct{ looks []look[C] }

type look[C any] struct {
	at       time.Time
	counters C
}

// Add notes the counters as they are now. It returns those of Span ago, or else the oldest since
// the start, and the seconds since then; 0: there were none before.
func (w *Window[C]) Add(now time.Time, counters C) (before C, seconds float64) {
	for len(w.looks) > 1 && now.Sub(w.looks[1].at) >= Span {
		w.looks = w.looks[1:]
	}
	n := len(w.looks)
	if n == 0 || now.Sub(w.looks[n-1].at) >= step {
		w.looks = append(w.looks, look[C]{now, counters})
	}
	return w.looks[0].counters, now.Sub(w.looks[0].at).Seconds()
}

// Counters are those of a daemon's requests since it began.
type Counters struct {
	ReadBytes, WriteBytes  uint64
	Reads, Writes, Flushes uint64
	Time                   time.Duration // that they took together
}

func (c Counters) requests() uint64 { return c.Reads + c.Writes + c.Flushes }

// Meter measures requests. The zero value is ready for use.
type Meter struct {
	window  Window[Counters]
	longest []look[time.Duration] // requests that each took longer than all later ones
}

// Look returns the averages up to now. longest is the longest time that a request took since the
// last look.
func (m *Meter) Look(now time.Time, c Counters, longest time.Duration) *metapb.IO {
	io := &metapb.IO{LatencyMaxUs: micros(m.longestOf(now, longest))}
	before, seconds := m.window.Add(now, c)
	if seconds <= 0 {
		return io
	}
	per := func(now, before uint64) float64 { return float64(now-before) / seconds }
	io.ReadBytes, io.WriteBytes = uint64(per(c.ReadBytes, before.ReadBytes)), uint64(per(c.WriteBytes, before.WriteBytes))
	io.Reads, io.Writes, io.Flushes = float32(per(c.Reads, before.Reads)), float32(per(c.Writes, before.Writes)), float32(per(c.Flushes, before.Flushes))
	if n := c.requests() - before.requests(); n > 0 {
		io.LatencyUs = micros((c.Time - before.Time) / time.Duration(n))
	}
	return io
}

// longestOf returns the longest time of the last Span.
func (m *Meter) longestOf(now time.Time, longest time.Duration) time.Duration {
	for len(m.longest) > 0 && now.Sub(m.longest[0].at) >= Span {
		m.longest = m.longest[1:]
	}
	for n := len(m.longest); n > 0 && m.longest[n-1].counters <= longest; n-- {
		m.longest = m.longest[:n-1]
	}
	if longest > 0 {
		m.longest = append(m.longest, look[time.Duration]{now, longest})
	}
	if len(m.longest) == 0 {
		return 0
	}
	return m.longest[0].counters
}

func micros(d time.Duration) uint32 {
	return uint32(min(max(d.Microseconds(), 0), 1<<32-1))
}

// Idle tells whether nothing was done.
func Idle(io *metapb.IO) bool {
	return io.GetReads()+io.GetWrites()+io.GetFlushes() == 0 && io.GetLatencyMaxUs() == 0
}

// Sum puts the averages of several daemons or volumes together. It returns nil if none has any.
func Sum(all ...*metapb.IO) (sum *metapb.IO) {
	weighted, requests := 0.0, 0.0
	for _, io := range all {
		if io == nil {
			continue
		}
		if sum == nil {
			sum = &metapb.IO{}
		}
		sum.ReadBytes += io.ReadBytes
		sum.WriteBytes += io.WriteBytes
		sum.Reads += io.Reads
		sum.Writes += io.Writes
		sum.Flushes += io.Flushes
		sum.LatencyMaxUs = max(sum.LatencyMaxUs, io.LatencyMaxUs)
		n := float64(io.Reads + io.Writes + io.Flushes)
		weighted, requests = weighted+n*float64(io.LatencyUs), requests+n
	}
	if requests > 0 {
		sum.LatencyUs = uint32(weighted / requests)
	}
	return sum
}
