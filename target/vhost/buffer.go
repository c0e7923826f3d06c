package vhost

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"pstorage/blockstore/block"
)

// buffers has a pool for each power of two from a block to maxTransfer.
var buffers [14]sync.Pool

func classOf(size int64) int { return bits.Len64(uint64(max(size-1, 0)) / block.Size) }

// bufferSize returns the size of the buffer that getBuffer returns.
func bufferSize(size int64) int64 { return block.Size << classOf(size) }

// getBuffer returns a buffer of at least size bytes. It may contain data of another guest.
func getBuffer(size int64) *[]byte {
	if b, ok := buffers[classOf(size)].Get().(*[]byte); ok {
		return b
	}
	return new(make([]byte, bufferSize(size)))
}

func putBuffer(b *[]byte) { buffers[classOf(int64(len(*b)))].Put(b) }

// budget limits the memory of a connection's requests. A connection may always have one request in
// flight, so it never has to wait for another connection.
type budget struct {
	used  atomic.Int64
	total *atomic.Int64 // of all connections
}

// take reserves memory. If it fails, the connection has a request in flight.
func (b *budget) take(n int64) bool {
	for {
		used := b.used.Load()
		exceeded := used+n > connectionBytes || b.total.Load()+n > totalBytes
		if used > 0 && exceeded {
			return false
		}
		if b.used.CompareAndSwap(used, used+n) {
			b.total.Add(n)
			return true
		}
	}
}

func (b *budget) release(n int64) {
	b.total.Add(-n)
	b.used.Add(-n)
}
