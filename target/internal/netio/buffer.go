// Package netio has the socket I/O that the iSCSI and NVMe/TCP servers share: accepting connections
// within limits, reading and writing with few system calls, digests, and pooled buffers.
package netio

import (
	"math/bits"
	"sync"
	"sync/atomic"
)

// Headroom and Tailroom are the space around the data of a buffer. With the header of a PDU before
// it, and its padding, digest or status behind it, the data goes out as one piece.
const (
	Headroom = 128
	Tailroom = 32
)

// minClass and maxClass: the smallest buffer holds 4 KiB of data, the largest 32 MiB, in powers of
// two.
const (
	minClass = 12
	maxClass = 25
)

// Buffer is a buffer from the pool: headroom, data, and tailroom. It returns to the
// pool when the last reference is released.
type Buffer struct {
	b     []byte
	class int
	refs  atomic.Int32
}

// Whole returns the buffer with its headroom and tailroom.
func (s *Buffer) Whole() []byte { return s.b }

// Data returns the first n bytes behind the headroom.
func (s *Buffer) Data(n int) []byte { return s.b[Headroom : Headroom+n : Headroom+n] }

var pools [maxClass + 1]sync.Pool

// NewBuffer returns a buffer for n bytes of data. Its content is undefined.
func NewBuffer(n int) *Buffer {
	class := classOf(n)
	s, ok := pools[class].Get().(*Buffer)
	if !ok {
		s = &Buffer{b: make([]byte, Headroom+1<<class+Tailroom), class: class}
	}
	s.refs.Store(1)
	return s
}

// Retain implements block.Buffer.
func (s *Buffer) Retain() { s.refs.Add(1) }

// Release implements block.Buffer.
func (s *Buffer) Release() {
	if s.refs.Add(-1) == 0 {
		pools[s.class].Put(s)
	}
}

// BufferSize returns the size of a buffer for n bytes, as it is charged.
func BufferSize(n int) int64 { return 1 << classOf(n) }

func classOf(n int) int { return max(bits.Len(uint(max(n, 1)-1)), minClass) }
