package blockstore

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/store"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

func TestAVolumeWaitsForTheMetadataServersAndGoesOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		k.meta.set(func() { k.meta.down = true })
		time.Sleep(30 * time.Second)
		r := submit(v, blocktest.Write(4096, blocktest.Bytes(2, 4096)))
		if r.within(5 * time.Second) {
			t.Fatalf("written without a lease: %v", r.Err)
		}
		k.meta.set(func() { k.meta.down = false })
		if !r.within(5*time.Second) || r.Err != nil {
			t.Fatalf("did not go on: %v", r.Err)
		}
		if err := holds(v, 4096, 2); err != nil {
			t.Fatal(err)
		}
	})
}

func TestReadsGoOnWhenAServerDies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		k.meta.set(func() { k.meta.down = true }) // the metadata servers cannot drop replicas
		for _, s := range k.servers[:2] {
			s.kill(false)
			if err := holds(v, 0, 1); err != nil {
				t.Fatal(err)
			}
		}
		k.meta.set(func() { k.meta.down = false })
	})
}

// No replica is rebuilt before the holder has reported that all replicas are reconciled. So it
// repeats the report until it is answered, even if it has nothing else to do.
func TestAHolderSaysThatItHasReconciledUntilItIsHeard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		k.meta.stuck = true
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		time.Sleep(10 * time.Second)
		k.meta.set(func() { k.meta.stuck = false })
		time.Sleep(time.Minute)
		k.meta.set(func() {
			if k.meta.reconciledAt != k.meta.info.Epoch {
				t.Error("the metadata servers have not heard it")
			}
		})
	})
}

// short runs a test on a volume that needs two replicas in sync and has one, and on a write that
// waits for the second.
func short(t *testing.T, test func(t *testing.T, k *cluster, v *Volume, waits *async)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		k.servers[1].kill(false)
		r := submit(v, blocktest.Write(0, blocktest.Bytes(2, 4096)))
		if r.within(5 * time.Second) {
			t.Fatalf("written to one replica: %v", r.Err)
		}
		test(t, k, v, r)
		if !r.within(5*time.Second) || r.Err != nil {
			t.Fatalf("did not go on: %v", r.Err)
		}
		if err := holds(v, 0, 2); err != nil {
			t.Error(err)
		}
	})
}

func TestWritesWaitForEnoughReplicas(t *testing.T) {
	short(t, func(t *testing.T, k *cluster, v *Volume, waits *async) {
		if err := holds(v, 4096*9, 0); err == nil {
			t.Fatal("rubbish")
		}
		k.meta.admit(k.servers[1])
		k.meta.resolve()
		k.meta.rebuild(func() { time.Sleep(time.Millisecond) })
		if waits.within(5 * time.Second) {
			if err := k.differences(); err != nil {
				t.Error(err)
			}
		}
	})
}

// One replica has failed a write, and another has applied it. When the first is dropped, the write
// waits for more replicas. It must not fail because the last replica cannot serve some read.
func TestWhatWaitsForReplicasDoesNotFailWithAnother(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		last, bad := k.servers[0], k.servers[1]
		last.set(func() { last.replica(0).corrupt = map[uint32]bool{0: true} })
		bad.set(func() {
			bad.fail = func(w *wire.Call) wire.Status {
				if w.Op == wire.OpWrite {
					return wire.IOError
				}
				return wire.OK
			}
		})
		r := submit(v, blocktest.Write(4096, blocktest.Bytes(2, 4096)))
		time.Sleep(time.Second)
		if err := holds(v, 0, 1); !errors.Is(err, block.ErrCorrupt) {
			t.Fatalf("read of a block that is damaged on the only replica: %v", err)
		}
		if r.within(5 * time.Second) {
			t.Fatalf("written to one replica: %v", r.Err)
		}
		bad.set(func() { bad.fail = nil })
		k.meta.rebuild(func() { time.Sleep(time.Millisecond) })
		if !r.within(5*time.Second) || r.Err != nil {
			t.Errorf("did not go on: %v", r.Err)
		}
	})
}

// An administrator may lower the number of replicas that writes need while the volume is in use.
// Then the waiting writes go on.
func TestWritesGoOnWhenFewerReplicasAreEnough(t *testing.T) {
	short(t, func(_ *testing.T, k *cluster, _ *Volume, _ *async) {
		k.meta.set(func() {
			k.meta.info.Effective = &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1, ChunkSize: testChunk}
		})
	})
}

// For a while the only replica answers that it is none. The client retries now and then, not all
// the time.
func TestAChunkWhoseOnlyReplicaRefusesIsTriedNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(1, testSize, 1, 1)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		only := k.servers[0]
		only.set(func() { only.replica(0).state, only.ops = store.Stale, map[wire.Op]int{} })
		r := submit(v, blocktest.Read(0, 4096))
		const seconds = 10
		if r.within(seconds * time.Second) {
			t.Fatalf("answered: %v", r.Err)
		}
		reads := 0
		only.set(func() { reads = only.ops[wire.OpRead] })
		if limit := int(seconds*time.Second/stuckBackoff) + 20; reads < seconds || reads > limit {
			t.Errorf("asked %d times in %d s, want %d to %d", reads, seconds, seconds, limit)
		}
		only.set(func() { only.replica(0).state = store.InSync })
		if !r.within(2*stuckBackoff) || r.Err != nil {
			t.Errorf("when it serves again: %v", r.Err)
		}
	})
}

func TestAWaitCanBeLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 2)
		v := k.written(t, OpenOptions{WaitLimit: 5 * time.Second})
		defer k.end(v)
		k.servers[1].kill(false)
		r := submit(v, blocktest.Write(0, blocktest.Bytes(2, 4096)))
		if !r.within(10*time.Second) || !errors.Is(r.Err, block.ErrUnavailable) {
			t.Fatalf("got %v", r.Err)
		}
	})
}

func TestAFullReplicaIsDroppedWhileOthersTakeTheWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		full := k.servers[1]
		full.set(func() { full.full = true })
		if err := errors.Join(write(v, 8192, 2), holds(v, 8192, 2), k.differences()); err != nil {
			t.Fatal(err)
		}
		if slices.Contains(k.insync(0), full.id) {
			t.Error("the full replica is still in sync")
		}
	})
}

// If every replica has a bad block, none is dropped until they have repaired each other, which may
// never happen. Requests that need no bad block go on meanwhile.
func TestOneBadBlockInEveryReplicaDoesNotKeepOthersFromBeingWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 1)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		for _, s := range k.servers {
			s.set(func() { s.replica(0).corrupt, s.replica(0).reported = map[uint32]bool{0: true}, true })
		}
		if err := holds(v, 0, 1); !errors.Is(err, block.ErrCorrupt) {
			t.Fatalf("read of a block that is damaged everywhere: %v", err)
		}
		part := submit(v, blocktest.Write(512, make([]byte, 512)))
		other := submit(v, blocktest.Write(block.Size, blocktest.Bytes(2, block.Size)))
		if !other.within(5*time.Second) || other.Err != nil {
			t.Errorf("write of another block: %v", other.Err)
		}
		if part.within(0) {
			t.Errorf("write of a part of the block: %v", part.Err)
		}
		if n := len(k.insync(0)); n != 2 {
			t.Errorf("%d replicas are in sync", n)
		}
		for _, s := range k.servers {
			s.set(func() { s.replica(0).corrupt, s.replica(0).reported = nil, false })
		}
		if !part.within(5*time.Second) || part.Err != nil {
			t.Errorf("write of a part of the block when it is mended: %v", part.Err)
		}
	})
}

// One request may touch many chunks, and a server may fail it in all of them.
func TestReplicasOfAnyNumberOfChunksAreDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const chunks = fakeMaxChunks + 1
		k := newCluster(2, chunks*testChunk, 2, 1)
		for i := range uint32(chunks) {
			k.meta.chunks[i] = &metapb.Chunk{Index: i, Version: 1, Insync: []uint32{k.servers[0].id, k.servers[1].id}}
			for _, s := range k.servers {
				s.prepare(k.meta.id(i), 1, store.InSync, 0)
			}
		}
		k.servers[1].fail = func(w *wire.Call) wire.Status {
			if w.Op == wire.OpZero {
				return wire.IOError
			}
			return wire.OK
		}
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		batch, done := make([]*block.Request, chunks), make(waiter, chunks)
		for i := range batch {
			batch[i] = &block.Request{Op: block.Discard, Offset: int64(i) * testChunk, Length: block.Size, Done: done}
		}
		k.meta.set(func() { k.meta.down = true }) // until all servers have failed
		v.Submit(batch)
		time.Sleep(time.Second)
		k.meta.set(func() { k.meta.down = false })
		time.Sleep(time.Minute)
		if len(done) != chunks {
			t.Errorf("%d of %d requests are done", len(done), chunks)
		}
	})
}

// The holder is not told that a rebuild has ended. It must still count the new replica as good when
// it decides about a full one.
func TestAFullReplicaIsDroppedForTheSakeOfOneJustRebuilt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		lost, full := k.servers[0], k.servers[1]
		lost.set(func() { lost.full = true })
		if err := write(v, 0, 1); err != nil {
			t.Fatal(err)
		}
		lost.set(func() { lost.full = false })
		step := 0
		k.meta.rebuild(func() {
			if step++; step == 2 { // the members have the new version: now the holder learns of the rebuild
				if err := write(v, 4096, 2); err != nil {
					t.Error(err)
				}
			}
		})
		if len(k.insync(0)) != 3 {
			t.Fatalf("in sync: %v", k.insync(0))
		}
		full.set(func() { full.full = true })
		if err := errors.Join(write(v, 8192, 3), holds(v, 8192, 3), k.differences()); err != nil {
			t.Fatal(err)
		}
		if slices.Contains(k.insync(0), full.id) {
			t.Error("the full replica is still in sync")
		}
	})
}

func TestAFullClusterFailsTheWriteAndLeavesReplicasEqual(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		for _, s := range k.servers[1:] {
			s.set(func() { s.full = true })
		}
		if err := write(v, 8192, 2); !errors.Is(err, block.ErrNoSpace) {
			t.Fatalf("written to a full cluster: %v", err)
		}
		_ = holds(v, 8192, 2)
		if err := k.differences(); err != nil {
			t.Error(err)
		}
		if len(k.insync(0)) != 3 {
			t.Errorf("in sync: %v", k.insync(0))
		}
		for _, s := range k.servers[1:] {
			s.set(func() { s.full = false })
		}
		if err := errors.Join(write(v, 8192, 3), holds(v, 8192, 3), holds(v, 0, 1)); err != nil {
			t.Error(err)
		}
	})
}

// Each failed write leaves replicas that have to be reconciled. The full replicas must not be
// dropped for that, as too few would be left for any write.
func TestAFullClusterKeepsItsReplicas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		k.fill(true)
		for i := range int64(10) {
			w := submit(v, blocktest.Write((2+i)*block.Size, blocktest.Bytes(2, block.Size)))
			if !w.within(time.Minute) || !errors.Is(w.Err, block.ErrNoSpace) || len(k.insync(0)) != 3 {
				t.Fatalf("write %d: %v; in sync: %v", i, w.Err, k.insync(0))
			}
		}
	})
}

func TestNoRoomForANewChunkIsNoSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		k.meta.set(func() { k.meta.full = true })
		if err := write(v, testChunk, 2); !errors.Is(err, block.ErrNoSpace) {
			t.Fatalf("got %v", err)
		}
		k.meta.set(func() { k.meta.full = false })
		if err := errors.Join(write(v, testChunk, 2), holds(v, testChunk, 2)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestASequentialWriterFindsItsChunksAllocated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		for i := range int64(8) {
			if err := write(v, i*testChunk, uint64(i)); err != nil {
				t.Fatal(err)
			}
		}
		if k.meta.allocations > 5 {
			t.Errorf("%d calls for 8 chunks", k.meta.allocations)
		}
	})
}

func TestCloseLeavesNothingOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		for i := range int64(4) {
			if err := write(v, i*testChunk, uint64(i)); err != nil {
				t.Fatal(err)
			}
		}
		if err := v.c.Close(); err != nil {
			t.Fatal(err)
		}
		if !k.meta.clean || k.meta.holder != 0 {
			t.Error("not closed cleanly")
		}
		for _, s := range k.servers {
			for id, r := range s.replicas {
				if r.open || len(r.synced) != len(r.blocks) {
					t.Errorf("chunk %v is open on server %d", id, s.id)
				}
			}
		}
	})
}

func TestAGrownVolumeCanBeUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		if err := write(v, testSize, 1); !errors.Is(err, block.ErrRange) {
			t.Fatalf("got %v", err)
		}
		k.meta.set(func() { k.meta.info.Size = 1000 * testChunk }) // another client resizes the volume
		time.Sleep(2 * time.Second)
		if err := errors.Join(write(v, 999*testChunk, 1), holds(v, 999*testChunk, 1)); err != nil {
			t.Fatal(err)
		}
		if err := v.c.Resize(context.Background(), "/demo", 1001*testChunk); err != nil || v.Size() != 1001*testChunk {
			t.Errorf("size %d: %v", v.Size(), err)
		}
	})
}

func TestAFailedSyncDropsTheReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		bad := k.servers[2]
		bad.set(func() {
			bad.fail = func(w *wire.Call) wire.Status {
				if w.Op == wire.OpFlush {
					return wire.IOError
				}
				return wire.OK
			}
		})
		if err := flush(v); err != nil {
			t.Fatal(err)
		}
		if slices.Contains(k.insync(0), bad.id) || bad.replica(0).state != store.Stale {
			t.Error("a replica whose sync failed is still in sync")
		}
	})
}

// syncFails runs a test after a failed sync on server bad. Chunk 0 has replicas on both servers,
// chunk 1 only on bad. failed is the chunk whose replica could not be synced.
func syncFails(t *testing.T, failed uint32, test func(k *cluster, v *Volume, bad, other *fakeServer)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 1)
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		if err := errors.Join(write(v, 0, 1), write(v, testChunk, 1)); err != nil {
			t.Fatal(err)
		}
		bad, other := k.servers[0], k.servers[1]
		k.meta.set(func() { k.meta.drop(k.meta.chunks[1], other.id) })
		failures := 5 // flushes that fail before the server knows that the replica was dropped
		bad.set(func() {
			bad.fail = func(w *wire.Call) wire.Status {
				if w.Op != wire.OpFlush || bad.replica(failed).state == store.Stale && failures == 0 {
					return wire.OK
				}
				failures = max(failures-1, 0)
				w.Aux1 = uint64(failed) + 1
				return wire.IOError
			}
		})
		test(k, v, bad, other)
	})
}

// If another replica is good, no data are lost, and users get no error, though the server cannot be
// dropped from all of its chunks.
func TestAFailedSyncIsNoErrorWhereAnotherReplicaIsGood(t *testing.T) {
	for failed, want := range []error{nil, block.ErrIO} {
		syncFails(t, uint32(failed), func(k *cluster, v *Volume, bad, other *fakeServer) {
			if err := flush(v); !errors.Is(err, want) {
				t.Errorf("flush after chunk %d has failed: %v, want %v", failed, err, want)
			}
			if !slices.Equal(k.insync(0), []uint32{other.id}) || !slices.Equal(k.insync(1), []uint32{bad.id}) {
				t.Errorf("in sync: %v, %v", k.insync(0), k.insync(1))
			}
		})
	}
}

// R9unverified: a server that came back with an unverified replica may have lost writes. A flush
// waits until the metadata servers have decided about the replica.
func TestAFlushWaitsWhileAReplicaIsUnverified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		back := k.servers[2]
		back.set(func() {
			back.fail = func(w *wire.Call) wire.Status {
				if w.Op == wire.OpFlush {
					return wire.Unverified
				}
				return wire.OK
			}
		})
		r := submit(v, &block.Request{Op: block.Flush})
		if r.within(10 * time.Second) {
			t.Fatal("the flush is answered")
		}
		if ms, _ := v.stalled(); ms < 9900 {
			t.Errorf("the metadata servers are told that it waits for %d ms", ms)
		}
		back.set(func() { back.fail = nil })
		if !r.within(10*time.Second) || r.Err != nil {
			t.Errorf("after the replica was resolved: %v", r.Err)
		}
		if !slices.Contains(k.insync(0), back.id) {
			t.Error("the replica was dropped")
		}
	})
}

// A server may not be admitted for a while, for instance because the metadata servers have no
// leader. That is no reason to fail a flush.
func TestAFlushWaitsUntilTheOnlyReplicaIsAdmitted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(1, testSize, 1, 1)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		only := k.servers[0]
		only.set(func() { only.admitted = false })
		r := submit(v, &block.Request{Op: block.Flush})
		if r.within(time.Minute) {
			t.Fatalf("the flush is answered: %v", r.Err)
		}
		only.set(func() { only.admitted = true })
		if !r.within(10*time.Second) || r.Err != nil {
			t.Errorf("after the admission: %v", r.Err)
		}
	})
}

func TestAFlushDoesNotWaitForAReplicaDroppedByOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		bad, tries := k.servers[2], 0
		k.meta.mu.Lock()
		k.meta.drop(k.meta.chunks[0], bad.id) // as the metadata servers do when a server reports a failing disk
		k.meta.mu.Unlock()
		bad.set(func() {
			bad.fail = func(w *wire.Call) wire.Status {
				if w.Op != wire.OpFlush {
					return wire.OK
				}
				if tries++; tries < 10 {
					return wire.IOError
				}
				t.Error("the flush was sent again and again to a server that has no member")
				return wire.OK
			}
		})
		if err := flush(v); err != nil {
			t.Fatal(err)
		}
	})
}

func TestCloseIsCleanWithoutAServerThatIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.open(t, OpenOptions{})
		if err := errors.Join(write(v, 0, 1), flush(v)); err != nil {
			t.Fatal(err)
		}
		k.servers[1].kill(false)
		if err := v.c.Close(); err != nil || !k.meta.clean {
			t.Errorf("closed cleanly: %v, %v", k.meta.clean, err)
		}
	})
}

func TestACloseOutlastsAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(1, testSize, 1, 1)
		v := k.open(t, OpenOptions{})
		k.meta.electing = 3 * time.Second
		if err := errors.Join(write(v, 0, 1), v.c.Close()); err != nil || !k.meta.clean {
			t.Errorf("closed cleanly: %v, %v", k.meta.clean, err)
		}
	})
}

func TestACloseWaitsForDisksThatHaveMuchToWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 2)
		for _, s := range k.servers {
			s.delay = func(c *wire.Call) time.Duration {
				if c.Op == wire.OpFlush {
					return 2 * closeTimeout
				}
				return 0
			}
		}
		v := k.open(t, OpenOptions{})
		if err := errors.Join(write(v, 0, 1), v.c.Close()); err != nil || !k.meta.clean {
			t.Errorf("closed cleanly: %v, %v", k.meta.clean, err)
		}
	})
}

func TestACloseThatCannotFinishSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(2, testSize, 2, 2)
		v := k.open(t, OpenOptions{})
		if err := write(v, 0, 1); err != nil {
			t.Fatal(err)
		}
		k.servers[1].kill(false)
		r := submit(v, blocktest.Write(0, blocktest.Bytes(2, 4096))) // waits for a second replica
		begin := time.Now()
		if err := v.c.Close(); !errors.Is(err, ErrUnclean) || k.meta.clean {
			t.Errorf("closed cleanly: %v, %v", k.meta.clean, err)
		}
		took := time.Since(begin)
		if !r.within(time.Second) || !errors.Is(r.Err, block.ErrClosed) || took > 2*closeTimeout {
			t.Errorf("after %v the write has ended with %v", took, r.Err)
		}
	})
}
