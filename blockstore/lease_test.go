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

func TestWritesThatAreParkedAfterTheLeaseWasLostFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		s, mute := k.servers[1], k.servers[2]
		s.set(func() {
			s.delay = func(c *wire.Call) time.Duration { return time.Duration(1+c.Offset/block.Size) * time.Millisecond }
		})
		mute.set(func() { mute.mute = true })
		first := submit(v, blocktest.Write(0, make([]byte, block.Size)))
		second := submit(v, blocktest.Write(block.Size, make([]byte, block.Size)))
		v.loseLease("taken by the test")
		v.server(mute.id).link.giveUp()
		if !first.within(time.Second) || !second.within(time.Second) || !errors.Is(second.Err, block.ErrLostLease) {
			t.Errorf("the writes did not fail with the lease: %v, %v", first.Err, second.Err)
		}
	})
}
