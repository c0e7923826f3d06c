package blockstore

import (
	"testing"
	"testing/synctest"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// hear passes the reply of a renewal to a volume. The fake leader records no promises itself.
func hear(v *Volume, committed uint64) (number uint64) {
	v.writeCache.promise.renewed(v, committed)
	synctest.Wait()
	return v.writeCache.promise.number.Load()
}

func TestAPromiseBindsUntilItsRetractionIsCommitted(t *testing.T) {
	withWriteCache(t, 0, func(t *testing.T, v *Volume, a *asked) {
		writeWithFlags(t, v, 0)
		writeWithFlags(t, v, fromInitiator)
		hear(v, 0)
		hear(v, 0)
		for _, committed := range []uint64{0, 0, 1, 2} { // the promise is committed late
			writeWithFlags(t, v, 0)
			if number := hear(v, committed); number != 2 {
				t.Fatalf("the number is %d", number)
			}
		}
		writeWithFlags(t, v, 0)
		const durable = "durable write"
		a.want(t, "in all", "write", durable, "flush", durable, durable, durable, durable, "write")
	})
}

func TestAlternatingUsersCauseFewPromises(t *testing.T) {
	withWriteCache(t, 0, func(t *testing.T, v *Volume, _ *asked) {
		var number uint64
		for range 1000 {
			flags := fromInitiator
			if metapb.IsPromise(number) {
				flags = 0
			}
			v.writeCache.observe(&block.Request{Op: block.Write, Flags: flags})
			number = hear(v, number)
		}
		if number < 4 || number > 20 {
			t.Errorf("%d commits in 1000 renewals", number)
		}
	})
}

func TestWritesOnBehalfOfInitiatorsKeepAPromise(t *testing.T) {
	withWriteCache(t, 0, func(t *testing.T, v *Volume, _ *asked) {
		v.ServesInitiators(true)
		var number uint64
		for range 3 {
			writeWithFlags(t, v, 0)
			number = hear(v, number)
		}
		v.ServesInitiators(false)
		writeWithFlags(t, v, 0)
		if after := hear(v, number); number != 1 || after != 2 {
			t.Errorf("the number is %d, and %d after a write of another user", number, after)
		}
	})
}
