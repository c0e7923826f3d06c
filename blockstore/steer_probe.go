package blockstore

import (
	"sync/atomic"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/wire"
)

const (
	// The interval between probes of a slow server doubles from minProbeInterval to maxProbeInterval.
	minProbeInterval = int64(20 * time.Millisecond)
	maxProbeInterval = int64(16 * time.Second)
	// trustedReads is how many reads a server must serve before the interval starts over. A server
	// that passes its probes but is slow again soon is therefore avoided for longer each time.
	trustedReads = 512
)

// probeSchedule decides when a server that gets no reads is probed.
type probeSchedule struct {
	busy      atomic.Bool // a probe is in flight
	improving atomic.Bool // the last probe was fast, so the next one follows at once
	interval  atomic.Int64
	served    atomic.Int64 // gauge.served after the last probe
}

// probeInterval returns how long the server must have been without reads before it is probed.
func (s *steering) probeInterval() int64 {
	if s.reads.served.Load()-s.probes.served.Load() >= trustedReads {
		return minProbeInterval
	}
	return max(s.probes.interval.Load(), minProbeInterval)
}

// needsProbe reports whether a server that was not chosen must be probed. fastest is the lowest
// read cost among the replicas. If even that is high, a server that is not regarded as slow may
// have become much faster since it was last used.
func (s *steering) needsProbe(fastest, now int64) bool {
	if s.reads.bytes.Load() > 0 {
		return false
	}
	idle := now - s.reads.since.Load()
	if s.reads.latency.Load() > slowFactor*fastest+slowReadMargin {
		return s.probes.improving.Load() || idle >= s.probeInterval()
	}
	return fastest > slowReadMargin && (s.probes.improving.Load() || idle >= maxProbeInterval)
}

// readProbe is a read that only measures a server's latency, so no user waits for a slow answer. It
// repeats the first block of a user's read, and is therefore as likely to need the disk.
type readProbe struct {
	call
	data [block.Size]byte
	v    *Volume  // nil: the probe reads a snapshot or a shard, which cannot change
	lock fragment // keeps writes away from the block (R3)
}

// newProbe returns a probe that is modeled on a read, or nil if none is to be sent.
func newProbe(vs *volumeServer, like *wire.Call, now int64) *readProbe {
	if vs == nil || like.Op != wire.OpRead || !vs.link.probes.busy.CompareAndSwap(false, true) {
		return nil
	}
	p := new(readProbe)
	p.Call = wire.Call{Op: wire.OpRead, Flags: like.Flags, Chunk: like.Chunk, Layer: like.Layer, Epoch: like.Epoch, Version: like.Version,
		Offset: like.Offset, Length: block.Size, Dst: p.data[:], Done: p}
	p.begin(vs, block.Size, false)
	p.timing = vs.link.reads.begin(now, block.Size)
	return p
}

// probeBeside probes a server with the block that a fragment reads. ch.mu is held.
func (v *Volume) probeBeside(b *batch, f *fragment, vs *volumeServer) {
	if f.rangeLocked { // the owner of the range may write to it next
		return
	}
	if p := newProbe(vs, &f.calls[0].Call, b.now); p != nil {
		p.v, p.lock.ch = v, f.ch
		p.lock.span = span{blockRange: blockRange{f.first, f.first}, owner: &p.lock}
		f.ch.lockSpan(&p.lock)
		b.add(vs.link, &p.Call)
	}
}

// CompleteCalls implements wire.Completer. A probe that fails is ignored.
func (p *readProbe) CompleteCalls([]*wire.Call) {
	l := p.vs.link
	p.end()
	p.record(&l.steering, l.c.now())
	if v, ch := p.v, p.lock.ch; v != nil {
		b := v.newBatch()
		var ready fragmentList
		ch.mu.Lock()
		ch.unlockSpan(&p.lock, &ready)
		v.issueAll(b, ch, &ready)
		ch.mu.Unlock()
		v.finishBatch(b)
	}
}

// record updates the server's latency and schedules the next probe. A fast probe halves the
// latency, so a server that has recovered needs a few in a row.
func (p *readProbe) record(s *steering, now int64) {
	old := s.reads.latency.Load()
	improved := p.succeeded() && p.timing.sample(now) < old/2
	if !s.probes.improving.Swap(improved && old/2 > slowReadMargin) {
		s.probes.interval.Store(min(2*s.probeInterval(), maxProbeInterval))
	}
	if p.timing.end(now, p.succeeded()); improved {
		s.reads.latency.Store(old / 2)
	}
	s.probes.served.Store(s.reads.served.Load())
	s.probes.busy.Store(false)
}

func (c *call) succeeded() bool { return c.Err == nil && c.Status == wire.OK }
