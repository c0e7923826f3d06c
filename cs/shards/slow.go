package shards

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/cs/pack"
)

const (
	// SlowMargin is by how much the latency of a slow shard exceeds slowFactor times that of others.
	// It is wide because decoding multiplies the reads.
	SlowMargin = 20 * time.Millisecond
	slowFactor = 4
	// latencyBytes is the amount of data that counts as one more request when a latency is scaled.
	latencyBytes = 128 << 10
	// probeInterval is the least time between two probes of a slow server.
	probeInterval = time.Second
	// A sample moves the average latency by one part in so many. Probes are rare, so they count more.
	readParts, probeParts = 8, 2
)

// Unavailable is the latency of a shard that cannot be read.
const Unavailable = time.Duration(math.MaxInt64)

// IsSlow reports whether a shard with a latency is better decoded than read. That takes K much
// faster shards, so skipping all slow shards of a pack never makes it unreadable.
func IsSlow(own time.Duration, scheme pack.Scheme, latency func(number int) time.Duration) bool {
	if own <= SlowMargin {
		return false
	}
	faster := 0
	for other := range scheme.Shards() {
		if latency(other) < (own-SlowMargin)/slowFactor {
			faster++
		}
	}
	return faster >= scheme.Data
}

// serverLatency is the moving average of a server's reads. Concurrent updates may lose a sample.
type serverLatency struct {
	average atomic.Int64
	probed  atomic.Pointer[time.Time]
}

func (l *serverLatency) get() time.Duration { return time.Duration(l.average.Load()) }

func (l *serverLatency) add(took time.Duration, bytes int, parts int64) {
	old, sample := l.average.Load(), int64(took)/int64(1+bytes/latencyBytes)
	l.average.Store(old + (sample-old)/parts)
}

// latencies has a serverLatency for each chunk server.
type latencies struct{ servers sync.Map }

func (l *latencies) of(server uint32) *serverLatency {
	known, ok := l.servers.Load(server)
	if !ok {
		known, _ = l.servers.LoadOrStore(server, new(serverLatency))
	}
	return known.(*serverLatency)
}

// claimTurn reports whether an interval has passed since the last turn, and takes the next if so.
func claimTurn(last *atomic.Pointer[time.Time], interval time.Duration) bool {
	before, now := last.Load(), time.Now()
	return (before == nil || now.Sub(*before) >= interval) && last.CompareAndSwap(before, &now)
}
