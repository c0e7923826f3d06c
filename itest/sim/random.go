package sim

import (
	"context"
	"hash/fnv"
	"math/rand/v2"
	"runtime"
	"sync"
	"time"

	"pstorage/internal/retry"
)

// newStream returns random numbers that depend only on the seed and on their purpose. So one more
// draw for one purpose does not shift the numbers of all others. It is safe for concurrent use.
func newStream(seed uint64, purpose string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(purpose))
	return rand.New(&lockedSource{source: rand.NewPCG(seed, h.Sum64())})
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}

// collectGarbage replaces the automatic collector, which would reorder the goroutines of a replay.
// Its odd interval selects instants at which all of them are blocked.
func collectGarbage(ctx context.Context) {
	const interval = 2*time.Second + 7*time.Nanosecond
	retry.Every(ctx.Done(), interval, nil, runtime.GC)
}
