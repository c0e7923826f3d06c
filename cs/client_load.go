package cs

import (
	"context"
	"sync"
	"time"

	"pstorage/cs/wire"
	"pstorage/internal/retry"
)

const (
	// loadInterval is the minimum time between two samples of the clients' load.
	loadInterval = 100 * time.Millisecond
	// Clients are busy if they exceed one of these rates per second, and stay so for busyFor.
	// A client that waits for a rebuild sends nothing, so it does not slow that rebuild down.
	busyOps   = 500
	busyBytes = 16 << 20
	busyFor   = 300 * time.Millisecond
	// activeFor is how long any request counts as a sign of clients.
	activeFor = 2 * time.Second
	// A rotating disk is saturated far below those rates. It shows in the mean number of requests in
	// progress. That needs a longer sample, or a single slow request would count.
	seekingQueue    = 0.5
	seekingInterval = time.Second
	// Requests count when they are answered, so a client that a rebuild starves looks idle for
	// seconds. seekingFor has to outlast that, or the rebuild would keep its full speed.
	seekingFor = 10 * seekingInterval
)

// clientOps are the requests that clients wait for.
var clientOps = []wire.Op{wire.OpRead, wire.OpWrite, wire.OpZero, wire.OpFlush}

// clientLoad is the total of the client requests that a server has answered.
type clientLoad struct {
	ops, bytes uint64
	waited     time.Duration // omits most requests that needed no disk, and includes writes of shards
}

func clientLoadOf(s *wire.Stats) clientLoad {
	l := clientLoad{ops: -s.ShardWrites.Load(), bytes: -s.ShardBytes.Load()} // first, because they are counted last
	for _, op := range clientOps {
		l.ops += s.Ops[op].Load()
		l.bytes += s.Bytes[op].Load()
		l.waited += time.Duration(s.Latency[op].Sum.Load())
	}
	return l
}

// loadSample is the beginning of a measurement.
type loadSample struct {
	clientLoad
	at time.Time
}

// advance returns the rates per second and the mean queue length, and begins a new measurement.
func (s *loadSample) advance(l clientLoad, now time.Time) (ops, bytes, queue float64) {
	old, seconds := s.clientLoad, now.Sub(s.at).Seconds()
	*s = loadSample{l, now}
	return float64(int64(l.ops-old.ops)) / seconds, float64(int64(l.bytes-old.bytes)) / seconds, (l.waited - old.waited).Seconds() / seconds
}

// loadMeter samples the load whenever it is asked for the level.
type loadMeter struct {
	read func() clientLoad

	mu                       sync.Mutex
	short, long              loadSample
	heavyUntil, seekingUntil time.Time
	activeUntil              time.Time
}

func newLoadMeter(read func() clientLoad) *loadMeter {
	start := loadSample{at: time.Now()}
	return &loadMeter{read: read, short: start, long: start}
}

func (m *loadMeter) level() wire.Load {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := time.Now()
	if now.Sub(m.short.at) >= loadInterval {
		ops, bytes, _ := m.short.advance(m.read(), now)
		if ops > busyOps || bytes > busyBytes {
			m.heavyUntil = now.Add(busyFor)
		}
		if ops > 0 {
			m.activeUntil = now.Add(activeFor)
		}
	}
	if now.Sub(m.long.at) >= seekingInterval {
		ops, bytes, queue := m.long.advance(m.read(), now)
		if ops > 0 && ops <= busyOps && bytes <= busyBytes && queue > seekingQueue {
			m.seekingUntil = now.Add(seekingFor)
		}
	}
	switch {
	case now.Before(m.seekingUntil):
		return wire.Seeking
	case now.Before(m.heavyUntil):
		return wire.Busy
	}
	return wire.Light
}

// active reports whether clients use the server at all. Unlike the level, that does not change when
// background work slows them down.
func (m *loadMeter) active() bool {
	loaded := m.level() != wire.Light
	m.mu.Lock()
	defer m.mu.Unlock()
	return loaded || time.Now().Before(m.activeUntil)
}

// run samples the load until ctx ends. Otherwise a rebuild would begin with the mean load since the
// last one.
func (m *loadMeter) run(ctx context.Context) {
	retry.Every(ctx.Done(), seekingInterval, nil, func() { m.level() })
}
