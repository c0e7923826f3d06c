package blockstore

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
)

func TestOpeningACleanVolumeCopiesNoBlockForItsKindOfChecksum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		first := k.written(t, OpenOptions{})
		defer k.end(first)
		if err := errors.Join(write(first, block.Size, 2), first.Close()); err != nil {
			t.Fatal(err)
		}
		k.meta.wasClean = true
		s := k.servers[1]
		s.set(func() {
			r := s.replica(0)
			r.open, r.otherSums = true, true
			r.blocks[1] = bytes.Repeat([]byte{3}, block.Size)
			r.blocks[2] = make([]byte, block.Size) // absent in the others
		})
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		time.Sleep(time.Minute)
		if n := v.metrics.reconciled.Load(); n != 2 {
			t.Errorf("%d blocks were copied, want the 2 that differ", n)
		}
		if err := k.differences(); err != nil {
			t.Error(err)
		}
	})
}

// A new server lists the replicas that it rebuilds as open, but only for the next holder (R7open).
func TestANewServerCausesNoReconciliationOfIdleChunks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 2, 2)
		spare := k.servers[2]
		spare.set(func() { spare.up = false })
		first := k.written(t, OpenOptions{})
		defer k.end(first)
		if err := errors.Join(write(first, testChunk, 2), first.Close()); err != nil {
			t.Fatal(err)
		}
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		spare.set(func() { spare.up = true })
		step := 0
		k.meta.rebuildChunk(1, func() {
			if step++; step != 2 { // at step 2, the idle chunk has a syncing replica
				return
			}
			spare.set(func() { spare.replica(1).open = true })
			k.meta.rebuildChunk(0, func() {})
			if err := write(v, 0, 3); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Minute)
		})
		if n := v.metrics.reconciled.Load(); n != 0 || len(k.insync(1)) != 3 {
			t.Errorf("the client copied %d blocks, want 0; in sync on %v", n, k.insync(1))
		}
		if err := k.differences(); err != nil {
			t.Error(err)
		}
	})
}
