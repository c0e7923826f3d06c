package blockstore

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// R7: all servers lose power, and one does not come back. Of a chunk that was open there, nobody
// knows which replica is good. The other chunks are rebuilt meanwhile.
func TestAChunkThatWaitsForAServerKeepsNoOtherFromBeingRebuilt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(5, testSize, 3, 2)
		a := k.open(t, OpenOptions{})
		if err := errors.Join(write(a, 0, 1), write(a, testChunk, 1), flush(a)); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute) // until no chunk is open
		if err := write(a, 0, 2); err != nil {
			t.Fatal(err)
		}
		for _, s := range k.servers {
			s.kill(true)
		}
		for _, i := range []int{1, 2, 4} {
			k.meta.admit(k.servers[i])
		}
		k.end(a)
		time.Sleep(fakeLease)
		b := k.open(t, OpenOptions{})
		defer k.end(b)
		for range 20 {
			time.Sleep(time.Second)
			k.meta.rebuild(func() {})
		}
		if got := k.insync(1); len(got) != 3 {
			t.Errorf("the chunk that nothing is wrong with is in sync on %v", got)
		}
		if got := k.insync(0); len(got) != 3 || got[0] != 1025 {
			t.Errorf("the chunk that waits is in sync on %v", got)
		}
		k.back(k.servers[0])
		for range 20 {
			time.Sleep(time.Second)
			k.meta.rebuild(func() {})
		}
		if err := errors.Join(write(b, 0, 3), holds(b, testChunk, 1), k.differences()); err != nil || len(k.insync(0)) != 3 || !b.reconciled.Load() {
			t.Errorf("reconciled %v, in sync on %v: %v", b.reconciled.Load(), k.insync(0), err)
		}
	})
}

func TestAChunkThatWasRebuiltAfterItsLastWriteLeavesAllActivityLogs(t *testing.T) {
	t.Run("idle", func(t *testing.T) {
		testRebuiltChunkIsCleaned(t, func(*Volume) error { time.Sleep(time.Minute); return nil })
	})
	t.Run("closed", func(t *testing.T) { testRebuiltChunkIsCleaned(t, (*Volume).Close) })
}

func testRebuiltChunkIsCleaned(t *testing.T, clean func(*Volume) error) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v := k.written(t, OpenOptions{})
		defer k.end(v)
		k.servers[0].kill(false)
		if err := errors.Join(write(v, 0, 2), flush(v)); err != nil {
			t.Fatal(err)
		}
		k.back(k.servers[0])
		k.meta.rebuild(func() {})
		if err := clean(v); err != nil {
			t.Fatal(err)
		}
		for _, s := range k.servers {
			s.set(func() {
				if k.meta.replica(s, 0).open {
					t.Errorf("the chunk is open on server %d", s.id)
				}
			})
		}
		if got := k.insync(0); len(got) != 3 {
			t.Errorf("it is in sync on %v", got)
		}
	})
}
