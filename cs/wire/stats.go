package wire

import (
	"math/bits"
	"sync/atomic"
	"time"
)

const (
	// latencyShift makes the first bucket of a Histogram end at 1.024 us; each further one is twice
	// as wide.
	latencyShift = 10
	// LatencyBuckets is the number of buckets: the last but one ends at about 17 s.
	LatencyBuckets = 26
	// sampleInterval: a connection measures the duration of one request in so many.
	sampleInterval = 16
)

// Histogram counts durations in buckets whose bounds double.
type Histogram struct {
	Counts [LatencyBuckets]atomic.Uint64
	Sum    atomic.Uint64 // nanoseconds
}

// Observe counts a duration.
func (h *Histogram) Observe(d time.Duration) {
	i := min(bits.Len64(uint64(d)>>latencyShift), LatencyBuckets-1)
	h.Counts[i].Add(1)
	h.Sum.Add(uint64(d))
}

// Bound is the upper bound of a bucket.
func Bound(bucket int) time.Duration { return 1 << (latencyShift + bucket) }

// measured notes the duration of a request which stands for so many.
func (s *Stats) measured(op Op, d time.Duration, standsFor int) {
	s.Latency[op.index()].Observe(d)
	s.Time.Add(uint64(d) * uint64(standsFor))
	for longest := s.Longest.Load(); uint64(d) > longest && !s.Longest.CompareAndSwap(longest, uint64(d)); {
		longest = s.Longest.Load()
	}
}

// Stats has the counters of a server. Read them with Load at any time.
type Stats struct {
	// ShardWrites and ShardBytes are the part of OpWrite for which no client waits.
	ShardWrites, ShardBytes atomic.Uint64

	Ops     [NumOps]atomic.Uint64
	Bytes   [NumOps]atomic.Uint64 // length of the requested ranges
	Status  [NumStatuses]atomic.Uint64
	Latency [NumOps]Histogram // of one request in sampleInterval, and of all that workers execute
	// Time is what all requests have taken together, in nanoseconds. Each one that is measured stands
	// for those that are not.
	Time atomic.Uint64
	// Longest is the longest time of a request that was measured, in nanoseconds; whoever reports it
	// begins again with 0.
	Longest atomic.Uint64
	Conns   atomic.Int64
	Refused atomic.Uint64 // connections over the limit, and refused sessions
	Broken  atomic.Uint64 // connections that ended with a protocol violation

	Relieved atomic.Uint64 // readers relieved because a sync held them up
}
