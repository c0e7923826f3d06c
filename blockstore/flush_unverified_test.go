package blockstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/wire"
)

// afterEarlyFlush runs a test after a flush has passed unverified replicas on the first server.
// Chunk 1 has been idle since before that.
func afterEarlyFlush(t *testing.T, test func(*testing.T, *cluster, *Volume)) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, 2*testChunk, 3, 2)
		v := k.open(t, OpenOptions{})
		defer k.end(v)
		if err := errors.Join(write(v, testChunk, 1), flush(v)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if err := write(v, 0, 2); err != nil {
			t.Fatal(err)
		}
		s := k.servers[0]
		s.set(func() {
			s.fail = func(w *wire.Call) wire.Status {
				if w.Op != wire.OpFlush {
					return wire.OK
				}
				w.Aux0 = wire.Flushed
				return wire.Unverified
			}
		})
		defer s.set(func() { s.fail = nil })
		if err := flush(v); err != nil {
			t.Fatal(err)
		}
		test(t, k, v)
	})
}

func TestARebootAfterAnEarlyFlushDropsOnlyTheChunksThatItCovered(t *testing.T) {
	afterEarlyFlush(t, func(t *testing.T, k *cluster, v *Volume) {
		s := k.servers[0]
		time.Sleep(10 * time.Minute)
		s.kill(true)
		if err := flush(v); err != nil {
			t.Fatal(err)
		}
		if covered, idle := k.insync(0), k.insync(1); len(covered) != 2 || len(idle) != 3 {
			t.Errorf("the covered chunk has the members %v, and the idle one %v", covered, idle)
		}
		k.back(s)
	})
}

func TestAnAtomicWriteDoesNotWaitForOtherChunks(t *testing.T) {
	afterEarlyFlush(t, func(t *testing.T, _ *cluster, v *Volume) {
		r := submit(v, &block.Request{Op: block.Write, Flags: block.Atomic, Offset: testChunk, Length: block.Size, Data: make([]byte, block.Size)})
		if !r.within(time.Second) {
			t.Fatal("the write waits")
		}
		if err := r.Err; err != nil {
			t.Fatal(err)
		}
	})
}
