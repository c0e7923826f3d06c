package wire

import (
	"math/bits"
	"sync"
)

// A job keeps small buffers for the next request. Buffers larger than keepScratch come from a pool
// that all connections share, since allocating them for each request would mean clearing and
// collecting them each time.
const (
	keepScratch = 64 << 10
	leastLarge  = 17 // bits: 128 KiB
	maxLarge    = 21 // 2 MiB: the largest payload and its header
)

var large [maxLarge + 1]sync.Pool // of *[]byte of 1<<index bytes

// bufferFor returns b, which is empty, or another buffer if b has no room for n bytes.
func bufferFor(b []byte, n int) []byte {
	if n <= cap(b) {
		return b
	}
	recycle(b)
	class := max(bits.Len(uint(n-1)), leastLarge)
	if n <= keepScratch || class > maxLarge {
		return make([]byte, 0, n)
	}
	if got, ok := large[class].Get().(*[]byte); ok {
		return (*got)[:0]
	}
	return make([]byte, 0, 1<<class)
}

// recycle empties b and returns it. If b is large, it goes to the pool, and recycle returns nil.
func recycle(b []byte) []byte {
	if cap(b) <= keepScratch {
		return b[:0]
	}
	if class := bits.Len(uint(cap(b))) - 1; 1<<class == cap(b) && class <= maxLarge {
		large[class].Put(&b)
	}
	return nil
}
