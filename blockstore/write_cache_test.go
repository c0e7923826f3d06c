package blockstore

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

const fromInitiator = block.FUA | block.ImpliedFUA

// withWriteCache runs a test on a volume that was opened with a value of write-cache.
func withWriteCache(t *testing.T, mode uint32, test func(*testing.T, *Volume, *asked)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		k.meta.info.Effective.WriteCache = mode
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		a := &asked{k: k}
		a.follow()
		test(t, v, a)
	})
}

func writeWithFlags(t *testing.T, v *Volume, flags block.Flags) {
	t.Helper()
	r := blocktest.Write(0, blocktest.Bytes(1, block.Size))
	r.Flags = flags
	if blocktest.Do(v, r); r.Err != nil {
		t.Fatal(r.Err)
	}
}

func TestWriteCacheDecidesWhichWritesAreDurable(t *testing.T) {
	const cached, durable = "write", "durable write"
	for mode, want := range map[uint32][]string{
		0:                    {cached, durable, durable},
		metapb.WriteCacheOff: {durable, durable, durable},
		metapb.WriteCacheOn:  {cached, cached, durable},
	} {
		withWriteCache(t, mode, func(t *testing.T, v *Volume, a *asked) {
			for _, flags := range []block.Flags{0, fromInitiator, block.FUA} {
				writeWithFlags(t, v, flags)
			}
			a.want(t, fmt.Sprint("mode ", mode), want...)
		})
	}
}

func TestDisablingTheWriteCacheFlushesIt(t *testing.T) {
	withWriteCache(t, metapb.WriteCacheOn, func(t *testing.T, v *Volume, a *asked) {
		writeWithFlags(t, v, fromInitiator)
		a.k.limit(&metapb.Attributes{})
		time.Sleep(2 * renewInterval)
		writeWithFlags(t, v, fromInitiator)
		a.want(t, "after the change", "write", "flush", "durable write")
	})
}

func TestAWriteInFlightIsRepeatedWhenTheCacheIsDisabled(t *testing.T) {
	withWriteCache(t, metapb.WriteCacheOn, func(t *testing.T, v *Volume, a *asked) {
		s := a.k.servers[1]
		s.set(func() {
			s.fail = func(*wire.Call) wire.Status { v.writeCache.mode.Store(0); return wire.OK }
		})
		writeWithFlags(t, v, fromInitiator)
		a.want(t, "during the change", "write", "durable write")
	})
}

func TestACacheThatIsNeverFlushedIsReported(t *testing.T) {
	var c writeCache
	c.mode.Store(metapb.WriteCacheOn)
	reported := func(renewals int, r block.Request) bool {
		var h metapb.Held
		for range renewals {
			c.observe(&r)
			c.report(&h)
		}
		return h.NeverFlushed
	}
	write := block.Request{Op: block.Write, Flags: fromInitiator}
	if reported(maxUnflushedRenewals-1, write) || reported(10, block.Request{Op: block.Read}) {
		t.Error("the report is early")
	}
	if !reported(1, write) || !reported(1, block.Request{Op: block.Flush, Flags: internal}) {
		t.Error("the report is missing")
	}
	if reported(1, block.Request{Op: block.Flush}) {
		t.Error("the report outlasts a flush")
	}
}

func TestAHolderFlushesWhatAnEarlierOneMayHaveCached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		k.meta.info.Effective.WriteCache = metapb.WriteCacheOff
		k.end(k.written(t, OpenOptions{}))
		a := &asked{k: k}
		a.follow()
		defer k.end(k.open(t, OpenOptions{})) // the fake reports every file as unclean
		time.Sleep(2 * renewInterval)
		a.want(t, "after the opening", "flush")
	})
}

func TestTheWritesOfAnInitiatorAreCounted(t *testing.T) {
	withWriteCache(t, 0, func(t *testing.T, v *Volume, _ *asked) {
		written := &v.metrics.of(block.Write).bytes
		before := written.Load()
		writeWithFlags(t, v, fromInitiator)
		if n := written.Load() - before; n != block.Size {
			t.Errorf("%d written bytes are counted", n)
		}
	})
}
