package wire

import (
	"testing"
	"testing/synctest"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// syncerFunc implements storeapi.GroupSyncer.
type syncerFunc func([]storeapi.Written)

func (f syncerFunc) SyncGroup(writes []storeapi.Written) { f(writes) }

func TestDurableWritesThatArriveTogetherShareOneSync(t *testing.T) {
	inBubble(t, func(t *testing.T, b *bubble) {
		const writes, failing = 3, 1
		groups := make(chan int)
		b.server.groupSyncer = syncerFunc(func(group []storeapi.Written) {
			group[failing].Err = storeapi.ErrIO
			groups <- len(group)
		})
		c := b.dial(Hello{})
		defer c.Close(ErrClosed)
		must(t, c, writeCall(0, random(1, chunk.BlockSize)))
		replies := make(collector, writes)
		var calls []*Call
		for i := range uint32(writes) {
			call := writeCall(2*i*chunk.BlockSize, random(2, 512))
			call.Flags, call.Done = FlagSync, replies
			calls = append(calls, call)
		}
		c.Send(calls)
		if synctest.Wait(); len(replies) > 0 {
			t.Fatal("a write was answered before its group's sync")
		}
		if n := <-groups; n != writes {
			t.Fatalf("the sync covers %d of %d writes", n, writes)
		}
		for range writes {
			if call := <-replies; call.Err != nil || (call.Status == OK) == (call.Offset == 2*failing*chunk.BlockSize) {
				t.Errorf("offset %d: %v, %v", call.Offset, call.Status, call.Err)
			}
		}
	})
}
