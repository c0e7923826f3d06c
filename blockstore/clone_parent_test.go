package blockstore

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
	"pstorage/itest/harness/effort"
)

// cloneCase is a clone of another volume, opened by a client that has its parent open, too.
type cloneCase struct {
	k            *cluster
	parent, v    *Volume
	meta         *fakeMeta
	data         []byte // what the parent snapshot has
	lastSnapshot *fakeSnapshot
}

const cloneSize = 4 * testChunk

// newCloneCase creates a parent with data in the first chunk of four.
func newCloneCase(t testing.TB) *cloneCase { return newCloneCaseOf(t, cloneSize, testChunk) }

// newCloneCaseOf creates a parent with data up to an offset.
func newCloneCaseOf(t testing.TB, size, written int) *cloneCase {
	tree, k := newTree(3)
	tree.create("/parent", int64(size), testChunk, nil)
	c := k.client(t)
	s := &cloneCase{k: k, data: make([]byte, size)}
	s.parent = s.open(t, c, "/parent")
	copy(s.data, blocktest.Bytes(1, written))
	blocktest.Must(t, s.parent, blocktest.Write(0, bytes.Clone(s.data[:written])))
	s.addClone(t, "/parent", "/clone")
	s.v = s.open(t, c, "/clone")
	return s
}

// addClone clones an open volume.
func (s *cloneCase) addClone(t testing.TB, of, name string) {
	t.Helper()
	var err error
	if s.lastSnapshot, err = s.k.tree.take(of); err != nil {
		t.Fatal(err)
	}
	s.meta = s.k.tree.create(name, 0, testChunk, s.lastSnapshot)
}

func (s *cloneCase) open(t testing.TB, c *Client, name string) *Volume {
	t.Helper()
	v, err := c.Open(context.Background(), name, OpenOptions{idleTicks: 2})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func (s *cloneCase) check(t *testing.T) {
	t.Helper()
	r := blocktest.Read(0, int64(len(s.data)))
	if blocktest.Must(t, s.v, r); !bytes.Equal(r.Data, s.data) {
		t.Errorf("it differs from what it should be at %d", block.Mismatch(r.Data, s.data))
	}
}

// forget removes the replicas of all files but the clone's own.
func (s *cloneCase) forget(t *testing.T) {
	t.Helper()
	for _, c := range s.k.servers {
		c.set(func() {
			for id := range c.replicas {
				if id.File != s.meta.info.Id {
					delete(c.replicas, id)
				}
			}
		})
	}
}

func (s *cloneCase) close(t testing.TB) {
	t.Helper()
	_ = s.parent.Close() // its replicas may be gone
	if err := s.v.Close(); err != nil {
		t.Error(err)
	}
	_ = s.v.c.Close()
}

func (s *cloneCase) ops(op wire.Op) (n int) {
	for _, c := range s.k.servers {
		c.set(func() { n += c.ops[op] })
	}
	return n
}

func TestTheParentIsReadUntilItIsKnownToBeForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		s.k.tree.lose = 3
		s.k.tree.order(s.meta, false)
		for s.v.parent.Load() != nil {
			s.check(t)
			time.Sleep(10 * time.Millisecond)
		}
		s.k.tree.mu.Lock()
		if s.k.tree.flattened != 4 {
			t.Errorf("%d answers to Flattened, want 4", s.k.tree.flattened)
		}
		s.k.tree.mu.Unlock()
		s.forget(t)
		s.check(t)
	})
}

// The snapshot may be deleted as soon as the metadata servers have forgotten it as the parent, even
// if their answer has not reached the holder.
func TestExtentsAreToldWhileNobodyHasSaidThatAVolumeIsFlat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCaseOf(t, cloneSize, testChunk/2)
		defer s.close(t)
		s.k.tree.lose = 3
		s.k.tree.order(s.meta, false)
		for !s.v.flatten.telling.Load() {
			time.Sleep(time.Millisecond)
		}
		s.k.merged(s.lastSnapshot.layer)
		list, err := s.v.Extents(context.Background(), 0, cloneSize, 9)
		if err != nil || len(list) != 2 || !list[0].Allocated || list[0].Length != testChunk/2 || !list[1].Zero {
			t.Errorf("%v, %v", list, err)
		}
		if s.v.parent.Load() == nil {
			t.Error("it was asked too late")
		}
	})
}

// A volume need not end at the border of a chunk or a block.
func TestAllThatShowsIsCopiedToTheLastByte(t *testing.T) {
	effort.Slow(t)
	for _, tail := range []int{block.SectorSize, 5 * block.SectorSize, block.Size, block.Size + block.SectorSize, 3*block.Size - block.SectorSize} {
		synctest.Test(t, func(t *testing.T) {
			s := newCloneCaseOf(t, testChunk+tail, testChunk+tail)
			defer s.close(t)
			s.k.tree.order(s.meta, false)
			for s.v.parent.Load() != nil {
				time.Sleep(10 * time.Millisecond)
			}
			s.forget(t)
			s.check(t)
		})
	}
}

func TestFlatteningVisitsOnlyAllocatedChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 40
		tree, k := newTree(3)
		tree.create("/parent", size, testChunk, nil)
		s, c, data := &cloneCase{k: k}, k.client(t), blocktest.Bytes(1, block.Size)
		s.parent = s.open(t, c, "/parent")
		blocktest.Must(t, s.parent, blocktest.Write(size-block.Size, bytes.Clone(data)))
		s.addClone(t, "/parent", "/middle")
		middle := s.open(t, c, "/middle")
		blocktest.Must(t, middle, blocktest.Write(5*testChunk, bytes.Clone(data)))
		s.addClone(t, "/middle", "/clone")
		s.v = s.open(t, c, "/clone")
		defer s.close(t)
		defer middle.Close()

		f, parts := &flattener{v: s.v, wanted: true}, 0
		err := f.copyAll(s.v.parent.Load().snapshot().levels(), func(u *parent, at, n int64, pace *time.Time) error {
			parts++
			return f.copyPart(u, at, n, pace)
		})
		if err != nil || parts != 2 {
			t.Fatalf("%d parts, want 2: %v", parts, err)
		}
		s.forget(t)
		for _, at := range []int64{5 * testChunk, size - block.Size} {
			r := blocktest.Read(at, block.Size)
			if blocktest.Must(t, s.v, r); !bytes.Equal(r.Data, data) {
				t.Errorf("the block at %d was not copied", at)
			}
		}
	})
}

func TestAllocatedPartsCoverChunksOfAnySize(t *testing.T) {
	small := &Snapshot{shift: 1, chunks: map[uint32]*snapshotChunk{1: {}, 4: {}, 5: {}}}
	large := &Snapshot{shift: 3, chunks: map[uint32]*snapshotChunk{1: {}, 3: {}}}
	if got := fmt.Sprint(allocatedParts([]*Snapshot{large, small}, 4)); got != "[0 8 12 24 28]" {
		t.Errorf("the offsets are %s", got)
	}
}

func TestFlatteningEndsWhenItIsNotWanted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		for _, c := range s.k.servers {
			c.set(func() {
				c.delay = func(w *wire.Call) time.Duration {
					if w.Op == wire.OpWrite {
						return time.Second
					}
					return 0
				}
			})
		}
		s.k.tree.order(s.meta, false)
		time.Sleep(time.Second / 2)
		if _, all, on := s.v.Flattening(); !on || all != cloneSize {
			t.Errorf("on: %v, of %d", on, all)
		}
		s.k.tree.order(s.meta, true)
		time.Sleep(10 * time.Second)
		if _, _, on := s.v.Flattening(); on || s.v.parent.Load() == nil || s.k.tree.flattened > 0 {
			t.Error("it goes on")
		}
		s.check(t)
	})
}

// An order that comes while a volume is being opened counts too, as the leader does not repeat it.
func TestAVolumeIsFlattenedAsOrderedWhileItWasOpened(t *testing.T) {
	for _, wanted := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			s := newCloneCase(t)
			defer s.close(t)
			if err := s.v.Close(); err != nil {
				t.Fatal(err)
			}
			s.meta.set(func() { s.meta.info.Flattening = !wanted })
			s.k.tree.opening = func() {
				s.k.tree.order(s.meta, !wanted)
				time.Sleep(time.Second)
			}
			s.v = s.open(t, s.v.c, "/clone")
			if _, _, on := s.v.Flattening(); on != wanted {
				t.Errorf("flattening is ordered: %v, under way: %v", wanted, on)
			}
			time.Sleep(time.Minute)
			if flattened := s.v.parent.Load() == nil; flattened != wanted {
				t.Errorf("flattening is ordered: %v, done: %v", wanted, flattened)
			}
			s.check(t)
		})
	}
}

func TestFlatteningKeepsToTheLimitOfRecovery(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		s.meta.set(func() { s.meta.copyRate = block.Size })
		time.Sleep(2 * renewInterval)
		s.k.tree.order(s.meta, false)
		time.Sleep(10 * time.Second)
		if _, _, on := s.v.Flattening(); !on {
			t.Error("it is over")
		}
		s.meta.set(func() { s.meta.copyRate = 0 })
		time.Sleep(time.Minute)
		if _, _, on := s.v.Flattening(); on {
			t.Error("it goes on")
		}
		s.check(t)
	})
}

// If all replicas lose power before the copies are flushed, the flattener copies again, so that the
// clone has all data when the parent is forgotten.
func TestCopiesThatAreLostAreMadeAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		flushed := make(chan struct{}, 1)
		for _, c := range s.k.servers {
			c.set(func() {
				c.fail = func(w *wire.Call) wire.Status {
					if w.Op == wire.OpFlush && w.Chunk.File == s.meta.info.Id {
						select {
						case flushed <- struct{}{}:
						default:
						}
						return wire.Unverified // the client flushes again later
					}
					return wire.OK
				}
			})
		}
		s.k.tree.order(s.meta, false)
		<-flushed
		for _, c := range s.k.servers {
			c.kill(true)
		}
		for _, c := range s.k.servers {
			c.set(func() { c.fail = nil })
			s.meta.admit(c)
			s.k.tree.named("/parent").admit(c)
		}
		for end := time.Now().Add(time.Minute); s.v.parent.Load() != nil; {
			if time.Now().After(end) {
				t.Fatal("it is not flattened")
			}
			s.meta.resolve()
			s.k.tree.named("/parent").resolve()
			time.Sleep(50 * time.Millisecond)
		}
		f := &block.Request{Op: block.Flush}
		if blocktest.Do(s.v, f); !errors.Is(f.Err, block.ErrLostWrites) {
			t.Errorf("the first flush after all power was lost: %v", f.Err)
		}
		s.forget(t)
		s.check(t)
	})
}

func TestAReadOfAVanishedParentFailsUntilItIsOverwritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		s.forget(t)
		r := blocktest.Read(0, block.Size)
		if blocktest.Do(s.v, r); !errors.Is(r.Err, block.ErrIO) {
			t.Errorf("the read ends with %v", r.Err)
		}
		blocktest.Must(t, s.v, blocktest.Write(0, bytes.Clone(s.data[:testChunk])))
		s.check(t)
	})
}

func TestARequestWaitsForTheParent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		s.check(t) // now the client knows where each block is
		for _, c := range s.k.servers {
			c.goDeaf()
		}
		done := make(chan struct{})
		go func() {
			s.check(t)
			close(done)
		}()
		time.Sleep(2 * time.Minute)
		select {
		case <-done:
			t.Error("it was answered")
		default:
		}
		for _, c := range s.k.servers {
			c.listen()
		}
		<-done
	})
}

func TestDepthCostsNoRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		top := s.v
		for i := range 31 {
			blocktest.Must(t, top, blocktest.Write(int64(i+1)*block.Size, bytes.Clone(blocktest.Bytes(uint64(i), block.Size))))
			name, of := fmt.Sprint("/clone", i), top.path
			s.addClone(t, of, name)
			if i > 0 {
				defer top.Close()
			}
			top = s.open(t, s.v.c, name)
		}
		defer top.Close()
		blocktest.Must(t, top, blocktest.Read(0, testChunk))
		reads, tables := s.ops(wire.OpRead), s.ops(wire.OpTable)
		for i := range int64(32) {
			blocktest.Must(t, top, blocktest.Read(i*block.Size, block.Size))
		}
		if n := s.ops(wire.OpRead) - reads; n != 32 {
			t.Errorf("%d reads for 32 requests", n)
		}
		if n := s.ops(wire.OpTable) - tables; n != 0 {
			t.Errorf("%d tables are read", n)
		}
		if n := len(top.c.parents.open); n != 32 {
			t.Errorf("%d snapshots are open", n)
		}
	})
}

func TestNothingIsMadeToHideNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		blocktest.Must(t, s.v, blocktest.Zero(block.Discard, testChunk, 3*testChunk))
		if s.meta.allocations != 0 {
			t.Error("a chunk is made where the snapshot has none")
		}
		clear(s.data[5*block.SectorSize:])
		blocktest.Must(t, s.v, blocktest.Zero(block.Discard, 5*block.SectorSize, cloneSize-5*block.SectorSize))
		if n := len(s.meta.chunks); n != 1 {
			t.Errorf("%d chunks are made, want 1", n)
		}
		s.check(t)
	})
}

func TestADiscardOnACloneGetsItsChunkInAFullCluster(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		s.meta.set(func() { s.meta.full = true })
		if err := write(s.v, 0, 2); !errors.Is(err, block.ErrNoSpace) {
			t.Errorf("a write: %v", err)
		}
		clear(s.data[block.SectorSize:][:3*block.Size])
		blocktest.Must(t, s.v, blocktest.Zero(block.Discard, block.SectorSize, 3*block.Size))
		s.check(t)
	})
}

func BenchmarkReadOfCloneWith1Parent(b *testing.B)   { benchmarkReadOfClone(b, 1) }
func BenchmarkReadOfCloneWith32Parents(b *testing.B) { benchmarkReadOfClone(b, 32) }

// benchmarkReadOfClone measures reads of blocks that the lowest of depth snapshots has, from
// servers in memory.
func benchmarkReadOfClone(b *testing.B, depth int) {
	s := newCloneCase(b)
	for i := range depth - 1 {
		name := fmt.Sprint("/clone", i)
		s.addClone(b, s.v.path, name)
		defer s.v.Close()
		s.v = s.open(b, s.v.c, name)
	}
	defer s.close(b)
	r := blocktest.Read(0, block.Size)
	blocktest.Must(b, s.v, r)
	for b.Loop() {
		blocktest.Must(b, s.v, r)
	}
}

// Blocks that are lost in the parent are lost in the flattened volume, and do not keep other blocks
// from being copied.
func TestWhatIsLostBelowStaysLostInAFlattenedVolume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newCloneCase(t)
		defer s.close(t)
		lost := []int64{3, 4, 255}
		for _, c := range s.k.servers {
			c.set(func() {
				for id, r := range c.replicas {
					for _, no := range lost {
						if _, has := r.blocks[uint32(no)]; has && id.Index == 0 {
							r.blocks[uint32(no)] = lostData
						}
					}
				}
			})
		}
		s.k.tree.order(s.meta, false)
		time.Sleep(time.Minute)
		if s.v.parent.Load() != nil {
			t.Fatal("it is not flattened")
		}
		s.forget(t)
		for _, no := range lost {
			r := blocktest.Read(no*block.Size, block.Size)
			if blocktest.Do(s.v, r); !errors.Is(r.Err, block.ErrLostData) {
				t.Errorf("block %d: %v", no, r.Err)
			}
			blocktest.Must(t, s.v, blocktest.Write(no*block.Size, s.data[no*block.Size:][:block.Size]))
		}
		s.check(t)
	})
}
