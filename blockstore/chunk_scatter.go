package blockstore

import "time"

const (
	// scatterEvidence is how many new chunks a writer must have reached by jumping backward before
	// chunks are allocated in advance. Only backward jumps count, because mkfs, copies and sorted
	// writeback also touch many chunks, but in ascending order.
	scatterEvidence = 128
	// scatterPause is the time without a backward jump after which the evidence is discarded.
	scatterPause = int64(time.Second)
	// scatterCredit is how many chunks each further backward jump earns. Every second jump of a random
	// writer is backward, so it gets about two chunks in advance for each one that it waits for.
	scatterCredit = 4
	// maxScatter is the maximum number of chunks that one call allocates in advance.
	maxScatter = 192
	// scatterStep is by how much that number grows after a call that took less than scatterLatency.
	// After a slower call it is halved, because writes wait for the whole call.
	scatterStep    = 16
	scatterLatency = 100 * time.Millisecond
)

// scatter recognizes a writer that keeps hitting unallocated chunks all over the volume. Each of
// its writes would wait for an allocation, and a call could carry no more chunks than the writer
// has requests in flight. allocator.mu guards it.
type scatter struct {
	last      uint32 // the last chunk that was wanted
	jumped    int64  // when the writer last jumped backward
	jumps     int
	low, high uint32 // the range of the wanted chunks, which bounds what is allocated in advance
	next      uint32 // where the search for unallocated chunks continues
	credit    int    // chunks that may be allocated in advance
	batch     int    // how many of them fit into one call
}

// note records a chunk that a write waits for.
func (s *scatter) note(index uint32, now int64) {
	if s.jumps == 0 || now-s.jumped > scatterPause {
		*s = scatter{last: s.last, low: index, high: index}
	}
	if index < s.last {
		s.jumped = now
		if s.jumps++; s.jumps > scatterEvidence {
			s.credit = min(s.credit+scatterCredit, allocators*maxScatter)
		}
	}
	s.last, s.low, s.high = index, min(s.low, index), max(s.high, index)
}

// scattered claims the chunks that the next call allocates in advance.
func (a *allocator) scattered() (ahead []uint32) {
	s := &a.scatter
	a.mu.Lock()
	n, at, high := min(s.credit, s.batch), max(s.next, s.low), s.high
	s.credit -= n
	a.mu.Unlock()
	if n == 0 {
		return nil
	}
	for ; len(ahead) < n && at <= high; at++ {
		if a.claim(at) {
			ahead = append(ahead, at)
		}
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	s.next = at
	return ahead
}

// pace adapts the size of the next call to the outcome of the last one. granted is false if the
// call failed, or if the leader left chunks out.
func (a *allocator) pace(took time.Duration, granted bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch s := &a.scatter; {
	case !granted:
		*s = scatter{last: s.last}
	case took > scatterLatency:
		s.batch /= 2
	case s.jumps > scatterEvidence:
		s.batch = min(s.batch+scatterStep, maxScatter)
	}
}
