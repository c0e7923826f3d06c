package blockstore

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/wire"
)

func TestOnlyAPersistentStragglerIsDropped(t *testing.T) {
	const slow = 2 * time.Second
	for name, test := range map[string]struct {
		norm, least  int
		op           wire.Op
		others, rest time.Duration
		dropped      bool
	}{
		"slow writes":           {3, 2, wire.OpWrite, 0, 0, true},
		"slow flushes":          {3, 2, wire.OpFlush, 0, time.Second, true},
		"rare delays":           {3, 2, wire.OpFlush, 0, time.Minute, false},
		"all servers are slow":  {3, 2, wire.OpFlush, slow / 4, 0, false},
		"needed for the writes": {3, 3, wire.OpFlush, 0, 0, false},
		"needed for redundancy": {2, 1, wire.OpFlush, 0, 0, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newCluster(3, testSize, test.norm, test.least)
				v := k.written(t, OpenOptions{})
				defer k.end(v)
				straggler := k.insync(0)[0]
				for _, s := range k.servers {
					s.takes(test.op, func() time.Duration { return test.others })
				}
				k.meta.server(straggler).takes(test.op, func() time.Duration { return slow })
				var took time.Duration
				for i := range 15 {
					began := time.Now()
					for range 2 { // a single write would take its flush along (flush_ahead.go)
						blocktest.Must(t, v, blocktest.Write(0, blocktest.Bytes(uint64(i), block.Size)))
					}
					blocktest.Must(t, v, &block.Request{Op: block.Flush})
					took = time.Since(began)
					time.Sleep(test.rest)
				}
				if dropped := !slices.Contains(k.insync(0), straggler); dropped != test.dropped || dropped != (took < slow) {
					t.Errorf("dropped: %v; the last writes and flush took %v", dropped, took)
				}
			})
		})
	}
}

// A version bump is on the path of every write that follows the failure of another server.
func TestAStragglerIsDroppedAfterTwoLongDelays(t *testing.T) {
	for name, bump := range map[string]bool{"two flushes": false, "a bump and a flush": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				k := newCluster(4, testSize, 4, 2)
				v := k.written(t, OpenOptions{})
				defer k.end(v)
				straggler, other := k.meta.server(k.insync(0)[0]), k.meta.server(k.insync(0)[1])
				slow := func(op wire.Op) { straggler.takes(op, func() time.Duration { return 6 * time.Second }) }
				write := blocktest.Write(0, blocktest.Bytes(1, block.Size))
				if bump {
					slow(wire.OpBump)
					other.set(func() { other.mute = true })
				} else {
					blocktest.Must(t, v, write)
					slow(wire.OpFlush)
					blocktest.Must(t, v, &block.Request{Op: block.Flush})
				}
				for range 2 { // a single write would take its flush along (flush_ahead.go)
					blocktest.Must(t, v, blocktest.Write(0, write.Data))
				}
				if !slices.Contains(k.insync(0), straggler.id) {
					t.Fatal("one delay has made a straggler")
				}
				slow(wire.OpFlush)
				blocktest.Must(t, v, &block.Request{Op: block.Flush})
				if synctest.Wait(); slices.Contains(k.insync(0), straggler.id) {
					t.Error("the straggler is still a member")
				}
			})
		})
	}
}

func TestOverlappingDelaysCountOnce(t *testing.T) {
	var d delays
	for range 32 {
		if d.add(0, 2*stragglerTime) {
			t.Fatal("one delay of 32 requests makes a straggler")
		}
	}
	if !d.add(1, 3*stragglerTime) {
		t.Error("the delays do not add up")
	}
}
