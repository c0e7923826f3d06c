package blockstore

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
)

// If the client knows that a clone does not have a block, a read costs one call to the parent and
// no other, until the block is written.
func TestBlocksKnownToBeAbsentAreNotAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		change := func(no int64, seed uint64) {
			t.Helper()
			copy(s.data[no*block.Size:], blocktest.Bytes(seed, block.Size))
			blocktest.Must(t, s.v, blocktest.Write(no*block.Size, bytes.Clone(blocktest.Bytes(seed, block.Size))))
		}
		costs := func(no int64, want int) {
			t.Helper()
			before := s.ops(wire.OpRead)
			r := blocktest.Read(no*block.Size, block.Size)
			if blocktest.Must(t, s.v, r); !bytes.Equal(r.Data, s.data[no*block.Size:][:block.Size]) {
				t.Errorf("block %d is another", no)
			}
			if n := s.ops(wire.OpRead) - before; n != want {
				t.Errorf("block %d costs %d reads, want %d", no, n, want)
			}
		}
		change(3, 7)
		costs(4, 2)
		time.Sleep(time.Second)
		tables := s.ops(wire.OpTable)
		for _, no := range []int64{4, 5, 9} {
			costs(no, 1)
		}
		costs(3, 1)
		change(5, 8)
		costs(5, 1)
		if n := s.ops(wire.OpTable) - tables; n != 0 {
			t.Errorf("%d more tables are read", n)
		}
		s.check(t)
	})
}

// Reads of blocks that are known to be absent are sent with the other calls of their batch, and
// need no goroutine that waits. If that fails, the filler reads them.
func TestAbsentBlocksAreReadWithTheirBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		blocktest.Must(t, s.v, blocktest.Write(0, bytes.Clone(s.data[:block.Size])))
		blocktest.Must(t, s.v, blocktest.Read(block.Size, block.Size))
		time.Sleep(time.Second) // until the table is read
		read := func() {
			t.Helper()
			batch, done := []*block.Request{}, new(ignored)
			for no := range int64(9) {
				r := blocktest.Read(no*block.Size+no%2*block.SectorSize, block.Size)
				r.Done = done
				batch = append(batch, r)
			}
			s.v.Submit(batch)
			synctest.Wait()
			s.v.filler.mu.Lock()
			waiting := s.v.filler.readers
			s.v.filler.mu.Unlock()
			if waiting > 0 {
				t.Error("somebody waits for an answer")
			}
			time.Sleep(time.Minute)
			if n := done.requests.Load(); n != int64(len(batch)) {
				t.Fatalf("%d of %d reads are done", n, len(batch))
			}
			for _, r := range batch {
				if r.Err != nil || !bytes.Equal(r.Data, s.data[r.Offset:][:r.Length]) {
					t.Errorf("read at %d: %v, the right data: %v", r.Offset, r.Err, bytes.Equal(r.Data, s.data[r.Offset:][:r.Length]))
				}
			}
		}
		for _, server := range s.k.servers {
			server.set(func() { server.delay = func(*wire.Call) time.Duration { return time.Millisecond } })
		}
		read()
		var left atomic.Int32
		left.Store(2)
		for _, server := range s.k.servers {
			server.set(func() {
				server.fail = func(w *wire.Call) wire.Status {
					if w.Flags&wire.FlagFrozen != 0 && w.Op == wire.OpRead && left.Add(-1) >= 0 {
						return wire.IOError
					}
					return wire.OK
				}
			})
		}
		if read(); left.Load() >= 0 {
			t.Errorf("%d reads were not refused", left.Load())
		}
	})
}

func TestAbsencesAreExact(t *testing.T) {
	a := make(absentBlocks, 4)
	for i := range a {
		a[i] = ^uint64(0)
	}
	a.forget(blockRange{62, 65})
	for no := range uint32(256) {
		if want := no < 62 || no > 65; a.within(blockRange{no, no}).Empty() == want {
			t.Errorf("block %d: %v", no, !want)
		}
	}
	want := wire.BlockRange(3, 61).Or(wire.BlockRange(66, 200))
	if a.within(blockRange{3, 200}) != want || !absentBlocks(nil).within(blockRange{0, 0}).Empty() {
		t.Error("a range is not what its blocks are")
	}
	absentBlocks(nil).forget(blockRange{0, 9})
}
