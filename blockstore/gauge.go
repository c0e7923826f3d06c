package blockstore

import "sync/atomic"

// gaugeBytes is the amount of data in flight that counts as one more request when the latency of a
// read is scaled. Large and sequential reads take longer without the server being slow.
const gaugeBytes = 128 << 10

// gauge measures the latency of one kind of request. It takes no lock, so concurrent updates may
// lose a sample. Times are on the client's clock.
type gauge struct {
	bytes   atomic.Int64 // in flight
	since   atomic.Int64 // when a request last completed, or was sent while none was in flight
	latency atomic.Int64 // moving average; 0: not measured yet
	served  atomic.Int64 // number of samples
}

// timing is a request that a gauge measures. The zero value measures nothing.
type timing struct {
	gauge               *gauge
	began, bytes, scale int64
}

// begin starts to measure a request.
func (g *gauge) begin(now, bytes int64) timing {
	if g.bytes.Load() == 0 {
		g.since.Store(now)
	}
	return timing{g, now, bytes, 1 + g.bytes.Add(bytes)/gaugeBytes}
}

// beginWrite is begin without scaling. All replicas get the same writes, and scaling would hide the
// backlog of a slow one.
func (g *gauge) beginWrite(now, bytes int64) timing {
	t := g.begin(now, bytes)
	t.scale = 1
	return t
}

// end ends the measurement. Only a request that has succeeded counts as a sample.
func (t *timing) end(now int64, succeeded bool) {
	g := t.gauge
	if g == nil {
		return
	}
	t.gauge = nil
	g.since.Store(now)
	g.bytes.Add(-t.bytes)
	if !succeeded {
		return
	}
	sample := t.sample(now)
	if old := g.latency.Load(); old != 0 {
		sample = old + (sample-old)/8
	}
	g.latency.Store(sample)
	g.served.Add(1)
}

func (t *timing) sample(now int64) int64 { return max((now-t.began)/t.scale, 1) }

// readCost returns the latency to expect of a read. If the reads in flight have made no progress
// for longer than their average, that time counts instead.
func (g *gauge) readCost(now int64) int64 {
	if bytes := g.bytes.Load(); bytes > 0 {
		return max(g.latency.Load(), (now-g.since.Load())/(1+bytes/gaugeBytes))
	}
	return g.latency.Load()
}

// writeCost is readCost for writes. Their average expires, because nothing probes it.
func (g *gauge) writeCost(now int64) int64 {
	switch silent := now - g.since.Load(); {
	case g.bytes.Load() > 0:
		return max(g.latency.Load(), silent)
	case silent > writeMemory:
		return 0
	}
	return g.latency.Load()
}
