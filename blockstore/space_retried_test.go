package blockstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

func retriedWrite(v *Volume) *async {
	r := blocktest.Write(2*block.Size, blocktest.Bytes(2, block.Size))
	r.Flags = block.RetriesNoSpace
	return submit(v, r)
}

func TestARetriedWriteReleasesItsBlocksAndCountsAsWaiting(t *testing.T) {
	inFull(t, func(t *testing.T, k *cluster, v *Volume) {
		w := retriedWrite(v)
		behind := submit(v, blocktest.Read(2*block.Size, block.Size))
		if !behind.within(maxRetriedWait+time.Second) || behind.Err != nil {
			t.Fatalf("a read of the same block: %v", behind.Err)
		}
		for range 60 { // a quarter of an hour, at the pace of the kernel's NBD client
			if !w.within(time.Second) || !errors.Is(w.Err, block.ErrNoSpace) {
				t.Fatalf("the write: %v", w.Err)
			}
			time.Sleep(15 * time.Second)
			if n, failures := v.spaceWaits.count(), v.metrics.errors.Load(); n != 1 || failures != 0 {
				t.Fatalf("%d requests wait and %d have failed, want 1 and 0", n, failures)
			}
			w = retriedWrite(v)
		}
		synctest.Wait() // a write that found only one server full would drop that replica
		k.fill(false)
		if !w.within(time.Second) || w.Err != nil || v.WaitsForSpace() {
			t.Errorf("with space: %v; still waiting: %v", w.Err, v.WaitsForSpace())
		}
		if err := errors.Join(holds(v, 2*block.Size, 2), k.differences()); err != nil || len(k.insync(0)) != 3 {
			t.Error(err, k.insync(0))
		}
	})
}

func TestAWriteThatIsNotRepeatedStopsCountingAsWaiting(t *testing.T) {
	inFull(t, func(t *testing.T, _ *cluster, v *Volume) {
		if w := retriedWrite(v); !w.within(maxRetriedWait+time.Second) || !v.WaitsForSpace() {
			t.Fatalf("the write: %v; waiting: %v", w.Err, v.WaitsForSpace())
		}
		if time.Sleep(retriedLifetime + time.Second); v.WaitsForSpace() {
			t.Error("the write still counts")
		}
	})
}
