package blockstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
)

const testRoomWait = 20 * time.Second

// inFull runs a test on a volume with data in block 0, in a full cluster.
func inFull(t *testing.T, test func(t *testing.T, k *cluster, v *Volume)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{RoomWait: testRoomWait})
		defer func() { k.end(v) }()
		time.Sleep(time.Second) // until the stream of orders is open
		k.fill(true)
		test(t, k, v)
	})
}

func TestWritesWaitForRoomWhileAllElseGoesOn(t *testing.T) {
	inFull(t, func(t *testing.T, k *cluster, v *Volume) {
		k.meta.set(func() { k.meta.full = true })
		atomic := blocktest.Write(16*block.Size, blocktest.Bytes(7, block.Size))
		atomic.Flags = block.Atomic
		waiting := []*async{
			submit(v, blocktest.Write(2*block.Size, blocktest.Bytes(2, 4*block.Size))),
			submit(v, blocktest.Write(testChunk, blocktest.Bytes(3, block.Size))), // a chunk that does not exist
			submit(v, blocktest.Write(3*testChunk-block.Size, blocktest.Bytes(4, 2*block.Size))),
			submit(v, blocktest.Compare(8*block.Size, make([]byte, 512), blocktest.Bytes(5, 512))),
			submit(v, atomic),
			submit(v, blocktest.Write(2*block.Size, blocktest.Bytes(6, block.Size))), // waits for the first one's range
		}
		time.Sleep(5 * time.Second)
		if err := errors.Join(holds(v, 0, 1), write(v, 0, 9), holds(v, 0, 9), flush(v)); err != nil {
			t.Error(err)
		}
		for i, w := range waiting {
			if w.within(0) {
				t.Errorf("write %d has ended: %v", i, w.Err)
			}
		}
		if n := v.spaceWaits.count(); n != len(waiting)-1 {
			t.Errorf("%d writes wait, want all but the one behind the first", n)
		}
		k.fill(false)
		k.meta.set(func() { k.meta.full = false })
		for i, w := range waiting {
			if !w.within(2*time.Second) || w.Err != nil {
				t.Errorf("write %d with room: %v", i, w.Err)
			}
		}
		if err := errors.Join(holds(v, 2*block.Size, 6), holds(v, testChunk, 3), holds(v, 16*block.Size, 7), k.differences()); err != nil {
			t.Error(err)
		}
		if n := v.spaceWaits.count(); n != 0 {
			t.Errorf("%d writes wait still", n)
		}
	})
}

func TestAnAbortedWriteStopsWaitingForSpace(t *testing.T) {
	inFull(t, func(t *testing.T, k *cluster, v *Volume) {
		blocktest.MustDrop(t, v, blocktest.Write(2*block.Size, blocktest.Bytes(2, block.Size)))
		blocktest.Must(t, v, blocktest.Read(2*block.Size, block.Size)) // waits until the replicas agree
		if err := k.differences(); err != nil || v.WaitsForSpace() {
			t.Errorf("%v; %d writes wait", err, v.spaceWaits.count())
		}
	})
}

func TestWritesFailWhenTheyHaveWaitedLongEnough(t *testing.T) {
	inFull(t, func(t *testing.T, k *cluster, v *Volume) {
		first := submit(v, blocktest.Write(2*block.Size, blocktest.Bytes(2, 4*block.Size)))
		time.Sleep(testRoomWait / 2)
		second := submit(v, blocktest.Write(9*block.Size, blocktest.Bytes(2, block.Size)))
		if first.within(testRoomWait/2 - time.Second) {
			t.Errorf("a write has ended too early: %v", first.Err)
		}
		for _, w := range []*async{first, second} {
			if !w.within(2*time.Second) || !errors.Is(w.Err, block.ErrNoSpace) {
				t.Errorf("after %v: %v", testRoomWait, w.Err)
			}
		}
		for i := range int64(10) { // later writes need not wait as long again
			began := time.Now()
			if err := write(v, (20+i)*block.Size, 3); !errors.Is(err, block.ErrNoSpace) || time.Since(began) > time.Second {
				t.Errorf("a later write, after %v: %v", time.Since(began), err)
			}
		}
		if err := errors.Join(holds(v, 0, 1), k.differences()); err != nil || len(k.insync(0)) != 3 {
			t.Error(err, k.insync(0))
		}
		k.fill(false)
		if err := errors.Join(write(v, 2*block.Size, 4), holds(v, 2*block.Size, 4)); err != nil {
			t.Errorf("with room: %v", err)
		}
	})
}

// A snapshot does not wait for writes that wait for space, and has the same part of them on all
// replicas.
func TestSnapshotsAreTakenWhileWritesWaitForRoom(t *testing.T) {
	inFull(t, func(t *testing.T, k *cluster, v *Volume) {
		w := submit(v, blocktest.Write(2*block.Size, blocktest.Bytes(2, 4*block.Size)))
		part := submit(v, blocktest.Compare(8*block.Size, make([]byte, 512), blocktest.Bytes(5, 512)))
		time.Sleep(3 * time.Second)
		layer, err := k.meta.take("snapshot")
		if err != nil {
			t.Fatal(err)
		}
		if w.within(time.Second) || part.within(0) {
			t.Errorf("a write has ended: %v, %v", w.Err, part.Err)
		}
		if _, err := k.frozen(layer); err != nil {
			t.Error(err)
		}
		k.fill(false)
		if !w.within(2*time.Second) || !part.within(time.Second) {
			t.Fatal("a write does not go on after a snapshot")
		}
		if err := errors.Join(w.Err, part.Err, holds(v, 2*block.Size, 2), k.differences()); err != nil {
			t.Error(err)
		}
		if _, err := k.frozen(layer); err != nil {
			t.Error(err)
		}
	})
}

func TestWhatWaitsForRoomEndsWithTheVolume(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(v *Volume)
		want error
	}{
		"it is closed":      {func(v *Volume) { go v.Close() }, block.ErrNoSpace},
		"the lease is lost": {func(v *Volume) { v.loseLease("test") }, block.ErrLostLease},
	} {
		t.Run(name, func(t *testing.T) {
			inFull(t, func(t *testing.T, k *cluster, v *Volume) {
				w := submit(v, blocktest.Write(2*block.Size, blocktest.Bytes(2, 4*block.Size)))
				part := submit(v, blocktest.Compare(8*block.Size, make([]byte, 512), blocktest.Bytes(5, 512)))
				behind := submit(v, blocktest.Read(2*block.Size, block.Size))
				time.Sleep(6*spaceRetryInterval + spaceRetryInterval/2) // between two attempts: one in progress would end as usual
				c.end(v)
				for _, a := range []*async{w, part} {
					if !a.within(3*time.Second) || !errors.Is(a.Err, c.want) {
						t.Errorf("%v: %v", a.Op, a.Err)
					}
				}
				if !behind.within(3 * time.Second) {
					t.Error("a read behind it hangs")
				}
				if err := v.Close(); c.want == block.ErrNoSpace && err != nil {
					t.Errorf("close: %v", err)
				}
			})
		})
	}
}

// crossed starts two writes over a border between chunks. Each has locked the range that the other
// one waits for.
func crossed(t *testing.T, v *Volume) (both [2]*async) {
	const border, b = testChunk, block.Size
	batch, q := v.newBatch(), [2]*request{}
	for i := range both {
		r := blocktest.Write(border-b, blocktest.Bytes(uint64(i+1), 2*b))
		both[i] = &async{r, make(chan struct{})}
		r.Done = both[i]
		v.inflight.Add(1)
		if !v.gate.tryEnter() {
			t.Fatal("a snapshot is being taken")
		}
		q[i] = v.newRequest(batch, r)
		q[i].counted = true
	}
	for _, i := range []int{0, 1} {
		v.startFragmentAt(batch, q[i], kindWrite, border-b, b, q[i].r.Data[:b])
	}
	for _, i := range []int{1, 0} {
		v.startFragmentAt(batch, q[i], kindWrite, border, b, q[i].r.Data[b:])
	}
	v.releaseRequest(batch, q[0])
	v.releaseRequest(batch, q[1])
	v.finishBatch(batch)
	return both
}

func TestWritesThatWaitForEachOtherWaitNoLongerThanForRoom(t *testing.T) {
	for name, c := range map[string]struct {
		do   func(k *cluster, v *Volume)
		wait time.Duration
		want error
	}{
		"there is room":     {func(k *cluster, _ *Volume) { k.fill(false) }, 2 * time.Second, nil},
		"there is none":     {func(*cluster, *Volume) {}, testRoomWait, block.ErrNoSpace},
		"it is closed":      {func(_ *cluster, v *Volume) { go v.Close() }, 2 * time.Second, block.ErrNoSpace},
		"the lease is lost": {func(_ *cluster, v *Volume) { v.loseLease("test") }, 2 * time.Second, block.ErrLostLease},
	} {
		t.Run(name, func(t *testing.T) {
			inFull(t, func(t *testing.T, k *cluster, v *Volume) {
				both := crossed(t, v)
				time.Sleep(3 * time.Second)
				if _, err := k.meta.take("snapshot"); err != nil {
					t.Error(err)
				}
				c.do(k, v)
				for _, w := range both {
					if !w.within(c.wait) || !errors.Is(w.Err, c.want) {
						t.Errorf("%v, want %v", w.Err, c.want)
					}
				}
				if c.want == nil {
					if err := k.differences(); err != nil {
						t.Error(err)
					}
				}
			})
		})
	}
}

// Requests may wait for ranges that are locked by writes that wait for space, or by requests behind
// these. They do not hold up a snapshot either.
func TestSnapshotsDoNotWaitForWhatIsBehindWritesThatWaitForRoom(t *testing.T) {
	for name, requests := range map[string][]*block.Request{
		"ranges": {
			blocktest.Write(2*block.Size, blocktest.Bytes(2, 4*block.Size)),
			blocktest.Read(3*block.Size, 4*block.Size),
			blocktest.Write(6*block.Size, blocktest.Bytes(3, block.Size)),
			blocktest.Compare(2*block.Size, make([]byte, 512), blocktest.Bytes(5, 512)),
		},
		"locks": { // a compare-and-write locks the end of one chunk while it waits for the next chunk
			blocktest.Write(testChunk, blocktest.Bytes(2, block.Size)),
			blocktest.Compare(testChunk-512, make([]byte, 1024), blocktest.Bytes(5, 1024)),
			blocktest.Write(testChunk-block.Size, blocktest.Bytes(3, block.Size)),
		},
	} {
		t.Run(name, func(t *testing.T) {
			inFull(t, func(t *testing.T, k *cluster, v *Volume) {
				var waiting []*async
				for _, r := range requests {
					waiting = append(waiting, submit(v, r))
				}
				time.Sleep(3 * time.Second)
				began := time.Now()
				if _, err := k.meta.take("snapshot"); err != nil || time.Since(began) > time.Second {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
				k.fill(false)
				for i, w := range waiting {
					if !w.within(2*time.Second) || w.Err != nil && !errors.Is(w.Err, block.ErrMiscompare) {
						t.Errorf("request %d with room: %v", i, w.Err)
					}
				}
			})
		})
	}
}

// After a long shortage, the first write finds space as soon as there is some. In the next
// shortage, writes may wait for the full time again.
func TestRoomIsFoundAfterALongShortage(t *testing.T) {
	inFull(t, func(t *testing.T, k *cluster, v *Volume) {
		w := submit(v, blocktest.Write(2*block.Size, blocktest.Bytes(2, block.Size)))
		if !w.within(testRoomWait+2*time.Second) || !errors.Is(w.Err, block.ErrNoSpace) {
			t.Fatalf("%v", w.Err)
		}
		w = submit(v, blocktest.Write(2*block.Size, blocktest.Bytes(3, block.Size)))
		time.Sleep(100 * time.Millisecond)
		k.fill(false)
		if !w.within(time.Second) || w.Err != nil {
			t.Errorf("with room: %v", w.Err)
		}
		k.fill(true)
		w = submit(v, blocktest.Write(9*block.Size, blocktest.Bytes(4, block.Size)))
		if w.within(testRoomWait / 2) {
			t.Errorf("it does not wait: %v", w.Err)
		}
	})
}

// Writes that overlap wait for each other. The last one must not wait for the sum of their times.
func TestWritesInARowWaitNoLongerThanOne(t *testing.T) {
	inFull(t, func(t *testing.T, k *cluster, v *Volume) {
		var writes []*async
		for i := range int64(8) {
			writes = append(writes, submit(v, blocktest.Write((2+i)*block.Size, blocktest.Bytes(uint64(i), 2*block.Size))))
		}
		began := time.Now()
		for i, w := range writes {
			if !w.within(time.Minute) || !errors.Is(w.Err, block.ErrNoSpace) || time.Since(began) > testRoomWait+5*time.Second {
				t.Errorf("write %d, after %v: %v", i, time.Since(began), w.Err)
			}
		}
	})
}

// A server that refuses a write for lack of space may have stored the beginning of it. A snapshot
// then has that part, so it must be flushed there.
func TestWhatAServerHasStoredOfARefusedWriteIsFlushed(t *testing.T) {
	inFull(t, func(t *testing.T, k *cluster, v *Volume) {
		if err := flush(v); err != nil {
			t.Fatal(err)
		}
		w := submit(v, blocktest.Write(0, blocktest.Bytes(2, 2*block.Size)))
		time.Sleep(3 * time.Second)
		flushes := func() (all []int) {
			for _, s := range k.servers {
				s.set(func() { all = append(all, s.ops[wire.OpFlush]) })
			}
			return all
		}
		before := flushes()
		if _, err := k.meta.take("snapshot"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for i, n := range flushes() {
			if n == before[i] {
				t.Errorf("server %d was not flushed", i)
			}
		}
		k.fill(false)
		if !w.within(2*time.Second) || w.Err != nil {
			t.Errorf("with room: %v", w.Err)
		}
	})
}
