package blocktest

import (
	"bytes"
	"sync"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/blockdata"
)

// waiter counts the completions of one batch.
type waiter struct {
	mu   sync.Mutex
	left int
	seen map[*block.Request]int
	done chan struct{}
}

func newWaiter(n int) *waiter {
	return &waiter{left: n, seen: map[*block.Request]int{}, done: make(chan struct{})}
}

// Complete implements block.Completer.
func (w *waiter) Complete(batch []*block.Request) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range batch {
		w.seen[r]++
		if w.left--; w.left == 0 {
			close(w.done)
		}
	}
}

// Do submits requests as one batch and waits for all of them.
func Do(d block.Device, batch ...*block.Request) {
	w := newWaiter(len(batch))
	for _, r := range batch {
		r.Done = w
	}
	d.Submit(batch)
	<-w.done
}

// Must is Do, and fails the test if a request fails.
func Must(t testing.TB, d block.Device, batch ...*block.Request) {
	t.Helper()
	Do(d, batch...)
	mustHaveSucceeded(t, batch)
}

func mustHaveSucceeded(t testing.TB, batch []*block.Request) {
	t.Helper()
	for _, r := range batch {
		if r.Err != nil {
			t.Fatalf("%v of %d bytes at %d: %v", r.Op, r.Length, r.Offset, r.Err)
		}
	}
}

// Write returns a request that writes data.
func Write(offset int64, data []byte) *block.Request {
	return &block.Request{Op: block.Write, Offset: offset, Length: int64(len(data)), Data: data}
}

// Read returns a request that reads length bytes, into a buffer filled with other data.
func Read(offset, length int64) *block.Request {
	return &block.Request{Op: block.Read, Offset: offset, Length: length, Data: fill(0xa5, int(length))}
}

// Zero returns a WriteZeroes or a Discard request.
func Zero(op block.Op, offset, length int64) *block.Request {
	return &block.Request{Op: op, Offset: offset, Length: length}
}

// Compare returns a CompareAndWrite request.
func Compare(offset int64, compare, data []byte) *block.Request {
	return &block.Request{Op: block.CompareAndWrite, Offset: offset, Length: int64(len(data)), Data: data, Compare: compare}
}

// Bytes returns n bytes that depend on the seed. All of its whole blocks have the same CRC32C, so a
// test notices code that takes equal checksums for equal data.
func Bytes(seed uint64, n int) []byte { return blockdata.Colliding(seed, n) }

func fill(b byte, n int) []byte { return bytes.Repeat([]byte{b}, n) }
