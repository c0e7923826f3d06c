package cs

import (
	"context"
	"sync/atomic"

	"pstorage/cs/wire"
)

const (
	// While clients are busy, all rebuilds of this server together may move 1/busyShare of what the
	// disks and the network allow, and at least minBusyRate bytes per second. Rebuilds that were idle
	// or slow before may first move up to rebuildBurst at full speed: a server that was away for a
	// moment is then in sync soon, before another one fails.
	busyShare    = 4
	minBusyRate  = 32 << 20
	rebuildBurst = 512 << 20
	// These apply to a rotating disk instead. It is often a source and a target at once, and its
	// clients' flushes wait for the whole burst to be written.
	seekingShare   = 8
	minSeekingRate = 6 << 20
	seekingBurst   = 16 << 20
	// rateBesideUrgent bounds other rebuilds while a client waits to write a chunk that is being
	// rebuilt. It is not zero, because an urgent rebuild may fail again and again.
	rateBesideUrgent = 32 << 20
)

// throttle slows rebuilds down while clients use this server or the source, so that clients keep
// more than half of their speed. Urgent rebuilds, those of chunks that a client waits to write, are
// not slowed down, and other rebuilds make way for them.
type throttle struct {
	clients      *loadMeter
	urgent       atomic.Int32 // urgent rebuilds under way
	urgentLimit  limiter      // of other rebuilds beside urgent ones
	busyLimit    limiter      // of all rebuilds beside busy clients
	seekingLimit limiter      // the same on a rotating disk
	throughput   throughput
}

func newThrottle(demand func() clientLoad) *throttle {
	return &throttle{clients: newLoadMeter(demand), urgentLimit: limiter{rate: rateBesideUrgent},
		busyLimit: limiter{rate: minBusyRate, burst: rebuildBurst}, seekingLimit: limiter{rate: minSeekingRate, burst: seekingBurst}}
}

// prioritize counts an urgent rebuild until the returned function is called.
func (p *throttle) prioritize() (over func()) {
	p.urgent.Add(1)
	return func() { p.urgent.Add(-1) }
}

// busy reports whether clients use this server heavily.
func (p *throttle) busy() bool { return p.clients.level() != wire.Light }

// work marks the beginning of a rebuild's work, and the returned function its end. Time spent in
// wait does not count as work.
func (p *throttle) work() (over func()) {
	p.throughput.begin()
	return p.throughput.end
}

// wait blocks until a rebuild may move n more bytes. set is the rate limit that the leader gave;
// source is what the source reports of its own clients.
func (p *throttle) wait(ctx context.Context, n int, source wire.Load, set *limiter) error {
	delay, speed := set.reserve(n), p.throughput.move(n)
	if p.urgent.Load() > 0 {
		delay = max(delay, p.urgentLimit.reserve(n))
	}
	if load := max(p.clients.level(), source); load != wire.Light {
		limit, rate := &p.busyLimit, max(minBusyRate, speed/busyShare)
		if load >= wire.Seeking {
			limit, rate = &p.seekingLimit, max(minSeekingRate, speed/seekingShare)
		}
		limit.set(uint64(rate))
		delay = max(delay, limit.reserve(n))
	}
	p.throughput.end()
	defer p.throughput.begin()
	return awaitTurn(ctx, delay)
}
