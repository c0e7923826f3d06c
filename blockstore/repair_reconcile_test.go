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
