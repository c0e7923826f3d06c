package wire

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/cs/chunk"
	"pstorage/cs/storeapi"
)

// steppedSyncer sends the size of each group to a channel, and ends the sync when that is received.
type steppedSyncer struct {
	journal, files chan int
	bypassed       chunk.ID // its writes need a sync of the file, which fails
}

func stepSyncs(b *bubble, buffer int) *steppedSyncer {
	s := &steppedSyncer{journal: make(chan int, buffer), files: make(chan int, buffer)}
	b.server.groupSyncer = s
	return s
}

func (s *steppedSyncer) SyncJournal(writes []storeapi.Written) {
	s.journal <- len(writes)
	for i, w := range writes {
		writes[i].Durable = w.Err == nil && w.ID != s.bypassed
	}
}

func (s *steppedSyncer) SyncGroup(writes []storeapi.Written) {
	s.files <- len(writes)
	for i, w := range writes {
		if w.ID == s.bypassed {
			writes[i].Err = storeapi.ErrIO
		}
	}
}

// startDurable sends a durable write for each chunk, and waits until the server is idle.
func startDurable(c *Conn, chunks ...chunk.ID) collector {
	back := make(collector, len(chunks))
	var calls []*Call
	for _, id := range chunks {
		call := writeCall(0, random(2, 512))
		call.Chunk, call.Flags, call.Done, call.Sums[0] = id, FlagSync, back, chunk.BlockSum(id, 0, call.Data)
		calls = append(calls, call)
	}
	c.Send(calls)
	synctest.Wait()
	return back
}

func TestDurableWritesOfAllVolumesShareTheNextSync(t *testing.T) {
	onSlowDisk(t, 0, func(t *testing.T, b *bubble, _ *slowDisk) {
		syncs, c := stepSyncs(b, 0), b.dial(Hello{})
		defer c.Close(nil)
		first, later := startDurable(c, testChunk), []collector{startDurable(c, otherChunk), startDurable(c, testChunk)}
		if took := useOtherVolume(t, c); took > 0 || len(first) > 0 {
			t.Errorf("during the sync, other requests took %v, and %d writes were answered", took, len(first))
		}
		<-syncs.journal
		wantOK(t, first)
		if synctest.Wait(); len(later[0])+len(later[1]) > 0 {
			t.Error("a write was answered after a sync that began before it")
		}
		if n := <-syncs.journal; n != len(later) {
			t.Fatalf("the second sync covers %d writes", n)
		}
		wantOK(t, later[0])
		wantOK(t, later[1])
	})
}

func TestTheSyncOfAFileAffectsOnlyItsVolume(t *testing.T) {
	onSlowDisk(t, 0, func(t *testing.T, b *bubble, _ *slowDisk) {
		syncs, c := stepSyncs(b, 0), b.dial(Hello{})
		defer c.Close(nil)
		syncs.bypassed = testChunk
		back := startDurable(c, testChunk, otherChunk, testChunk)
		<-syncs.journal
		wantOK(t, back)
		if synctest.Wait(); len(back) > 0 || <-syncs.files != 2 {
			t.Fatal("the other writes did not wait for one sync of their file")
		}
		if first, second := <-back, <-back; first.Status == OK || second.Status == OK {
			t.Error("a write succeeded although its sync failed")
		}
	})
}

func TestSlowWritesLeaveTheirGroupUntilTheyAreFastAgain(t *testing.T) {
	onSlowDisk(t, time.Second, func(t *testing.T, b *bubble, d *slowDisk) {
		stepSyncs(b, 100)
		c, began := b.dial(Hello{}), time.Now()
		defer c.Close(nil)
		back := startDurable(c, append(slices.Repeat([]chunk.ID{testChunk}, 9), otherChunk)...)
		for range cap(back) {
			if call := <-back; call.Status != OK || call.Chunk == otherChunk && time.Since(began) > time.Second {
				t.Errorf("%v: %v after %v", call.Chunk, call.Status, time.Since(began))
			}
		}
		d.delay.Store(0)
		for range 20 {
			wantOK(t, startDurable(c, testChunk))
		}
		if b.server.pace.slow(testChunk.File) {
			t.Error("the volume still counts as slow")
		}
	})
}

func TestAStalledWriteDelaysNoOtherVolume(t *testing.T) {
	for _, earlier := range []int{0, durableEnough} { // the committer's goroutine, or the connection's
		onSlowDisk(t, time.Minute, func(t *testing.T, b *bubble, _ *slowDisk) {
			syncs, c := stepSyncs(b, 2*durableEnough), b.dial(Hello{})
			defer c.Close(nil)
			for range earlier {
				wantOK(t, startDurable(c, otherChunk))
			}
			began, group := time.Now(), startDurable(c, otherChunk, testChunk, otherChunk)
			wantOK(t, group)
			wantOK(t, group)
			if took := time.Since(began); took > 10*time.Millisecond || len(syncs.files) != 2 {
				t.Errorf("the rest of the group took %v and %d syncs", took, len(syncs.files))
			}
			if next := startDurable(c, otherChunk, testChunk); len(next) != 1 {
				t.Errorf("%d writes of the next group were answered at once", len(next))
			}
			wantOK(t, group)
		})
	}
}

func TestAConnectionThatCommitsItselfIsRelieved(t *testing.T) {
	onSlowDisk(t, 0, func(t *testing.T, b *bubble, _ *slowDisk) {
		syncs, c := stepSyncs(b, 0), b.dial(Hello{})
		defer c.Close(nil)
		for range durableEnough / 2 {
			startDurable(c, testChunk, otherChunk)
			<-syncs.journal
		}
		back := startDurable(c, testChunk, otherChunk)
		if took := useOtherVolume(t, c); took > 10*time.Millisecond || b.server.stats.Relieved.Load() != 1 {
			t.Errorf("other requests took %v, with %d reliefs", took, b.server.stats.Relieved.Load())
		}
		<-syncs.journal
		wantOK(t, back)
		wantOK(t, back)
	})
}

// R2session
func TestQueuedDurableWritesOfAnOldSessionAreNotApplied(t *testing.T) {
	onSlowDisk(t, 0, func(t *testing.T, b *bubble, d *slowDisk) {
		syncs, old := stepSyncs(b, 0), b.dial(Hello{})
		startDurable(old, otherChunk)
		queued := startDurable(old, testChunk)
		time.AfterFunc(time.Second, func() { <-syncs.journal })
		b.dial(Hello{Session: 1}).Close(nil)
		if err := (<-queued).Err; !errors.Is(err, ErrConn) || d.concurrency() > 0 {
			t.Errorf("%d writes were applied: %v", d.concurrency(), err)
		}
	})
}
