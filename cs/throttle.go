package cs

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/wire"
)

const (
	// loadInterval is the least time between two looks at the clients' load. Clients then count as
	// busy for busyFor.
	loadInterval = 100 * time.Millisecond
	busyFor      = 300 * time.Millisecond
	// Clients are busy if they exceed one of these rates per second. A client that waits for a rebuild
	// sends nothing, so it does not slow that rebuild down.
	busyOps   = 500
	busyBytes = 16 << 20
	// While clients are busy, all rebuilds of this server together may move 1/busyShare of what the
	// disks and the network allow, and at least minBusyRate bytes per second. Rebuilds that were idle
	// or slow before may first move up to rebuildBurst at full speed: a server that was away for a
	// moment is then in sync soon, before another one fails.
	busyShare    = 4
	minBusyRate  = 32 << 20
	rebuildBurst = 512 << 20
	// rateBesideUrgent bounds other rebuilds while a client waits to write a chunk that is being
	// rebuilt. It is not zero, because an urgent rebuild may fail again and again.
	rateBesideUrgent = 32 << 20
)

// clientOps are the requests that clients wait for.
var clientOps = []wire.Op{wire.OpRead, wire.OpWrite, wire.OpZero, wire.OpFlush}

// throttle slows rebuilds down while clients use this server or the source, so that clients keep
// more than half of their speed. Urgent rebuilds, those of chunks that a client waits to write, are
// not slowed down, and other rebuilds make way for them.
type throttle struct {
	load        func() (ops, bytes uint64) // of clients, since the start
	urgent      atomic.Int32               // urgent rebuilds under way
	urgentLimit limiter                    // of other rebuilds beside urgent ones
	busyLimit   limiter                    // of all rebuilds beside busy clients
	throughput  throughput

	mu         sync.Mutex
	at         time.Time // when load was last read
	ops, bytes uint64
	busyUntil  time.Time
}

func newThrottle(demand func() (ops, bytes uint64)) *throttle {
	return &throttle{load: demand, at: time.Now(), urgentLimit: limiter{rate: rateBesideUrgent}, busyLimit: limiter{rate: minBusyRate, burst: rebuildBurst}}
}

// prioritize counts an urgent rebuild until the returned function is called.
func (p *throttle) prioritize() (over func()) {
	p.urgent.Add(1)
	return func() { p.urgent.Add(-1) }
}

// clientLoad adds up the client requests that a data path has served.
func clientLoad(s *wire.Stats) (ops, bytes uint64) {
	ops, bytes = -s.ShardWrites.Load(), -s.ShardBytes.Load() // first, because they are counted last
	for _, op := range clientOps {
		ops += s.Ops[op].Load()
		bytes += s.Bytes[op].Load()
	}
	return ops, bytes
}

// busy reports whether clients use this server heavily.
func (p *throttle) busy() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if since := now.Sub(p.at); since >= loadInterval {
		ops, bytes := p.load()
		if float64(int64(ops-p.ops)) > busyOps*since.Seconds() || float64(int64(bytes-p.bytes)) > busyBytes*since.Seconds() {
			p.busyUntil = now.Add(busyFor)
		}
		p.at, p.ops, p.bytes = now, ops, bytes
	}
	return now.Before(p.busyUntil)
}

// work marks the beginning of a rebuild's work, and the returned function its end. Time spent in
// wait does not count as work.
func (p *throttle) work() (over func()) {
	p.throughput.begin()
	return p.throughput.end
}

// wait blocks until a rebuild may move n more bytes. set is the rate limit that the leader gave;
// sourceBusy is what the source reports of its own clients.
func (p *throttle) wait(ctx context.Context, n int, sourceBusy bool, set *limiter) error {
	delay, speed := set.reserve(n), p.throughput.move(n)
	if p.urgent.Load() > 0 {
		delay = max(delay, p.urgentLimit.reserve(n))
	}
	if p.busy() || sourceBusy {
		p.busyLimit.set(max(minBusyRate, uint64(speed/busyShare)))
		delay = max(delay, p.busyLimit.reserve(n))
	}
	p.throughput.end()
	defer p.throughput.begin()
	return awaitTurn(ctx, delay)
}
