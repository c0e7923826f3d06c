package recovery_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// R12: chunk servers remove replicas whose records the metadata servers have removed, and no
// others.
func TestDeletedFilesAreSwept(t *testing.T) {
	metatest.Long(t)
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		other := c.Create("/g", 3, 2)
		c.deleteFile(t)
		k := fsm.ChunkKey{File: c.v.File, Index: 0}
		c.Within(30*time.Second, "those that are up have removed it", func() bool { return c.s[0].Replica(k).State == 0 && c.s[1].Replica(k).State == 0 })
		c.s[2].Start()
		c.Within(30*time.Second, "the third has too", func() bool { return c.s[2].Replica(k).State == 0 })
		c.v = c.Client('a', 1).Open("/g")
		c.v.Reconcile()
		c.v.Allocate(chunks)
		c.Never(20*time.Minute, "members are removed", func() bool { return !c.Insync(other.Id, chunks, c.ids(0, 1, 2)...) })
	})
}

func TestAReplicaIsSweptThatWasBeingPreparedWhenItsFileWasDeleted(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		preparing := make(chan struct{})
		c.returns(t, func(m *metapb.Command) error {
			if m.GetPrepare() != nil {
				close(preparing)
				time.Sleep(2 * sweepInterval)
			}
			return nil
		})
		<-preparing
		c.deleteFile(t)
		c.Within(4*sweepInterval, "all is swept", c.isEmpty)
	})
}

// Deleting a file makes garbage only of the replicas on record.
func TestUnknownReplicasAreRemovedWithTheirFile(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		unallocated := fsm.ChunkKey{File: c.v.File, Index: chunks}
		c.s[0].Stop()
		c.s[0].Put(unallocated, metatest.Replica{Version: 1, State: sessions.StateInSync})
		c.s[0].Start()
		c.Never(time.Minute, "removed while its file exists", func() bool { return c.s[0].Replica(unallocated).State == 0 })
		c.deleteFile(t)
		c.Within(2*sweepInterval, "all is swept", c.isEmpty)
	})
}

func TestNoReplicaRemainsOfAFileThatIsDeletedDuringItsRebuild(t *testing.T) {
	const step = 3 * sweepInterval / 2 // the duration of each command: the sweeper runs in every step
	for after := time.Second; after <= 4*step; after += step / 2 {
		t.Run(after.String(), func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.returns(t, func(*metapb.Command) error {
					time.Sleep(step)
					return nil
				})
				time.Sleep(after)
				c.deleteFile(t)
				time.Sleep(time.Minute)
				if !c.isEmpty() {
					t.Errorf("the servers hold %v replicas", c.held())
				}
			})
		})
	}
}

func (c *scene) deleteFile(t *testing.T) {
	t.Helper()
	if _, err := c.Leader().Remove(t.Context(), &metapb.RemoveRequest{Path: "/f", Force: true}); err != nil {
		t.Fatal(err)
	}
}

func (c *scene) isEmpty() bool { return slices.Max(c.held()) == 0 }

func TestUnknownReplicasAreRemovedOnlyAfterTheGrace(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		k := fsm.ChunkKey{File: 4711, Index: 0}
		c.s[0].Stop()
		c.s[0].Put(k, metatest.Replica{Version: 1, State: sessions.StateInSync})
		c.s[0].Start()
		c.Never(9*time.Minute, "removed at once", func() bool { return c.s[0].Replica(k).State == 0 })
		if st := c.s[0].Replica(k).State; st != sessions.StateStale {
			t.Errorf("it is in state %d meanwhile", st)
		}
		c.Within(2*time.Minute, "removed", func() bool { return c.s[0].Replica(k).State == 0 })
	})
}

func TestStaleReplicasOfWholeChunksAreRemovedAfterTheGrace(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		k := fsm.ChunkKey{File: c.v.File, Index: 0}
		c.add(1)
		c.s[2].Stop()
		c.Within(6*time.Minute, "replaced", func() bool { return c.whole(0, 1, 3) })
		c.s[2].Start()
		c.Never(9*time.Minute, "removed at once", func() bool { return c.s[2].Replica(k).State == 0 })
		c.Within(3*time.Minute, "removed", func() bool { return c.s[2].Replica(k).State == 0 })
	})
}

// Records of stale replicas are removed while the chunks are whole. Such a replica may be the last
// one when all others are down.
func TestUnknownReplicasStayWhileNoGoodOneIsUp(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		k := fsm.ChunkKey{File: c.v.File, Index: 0}
		c.add(1)
		c.s[2].Stop()
		c.Within(6*time.Minute, "replaced", func() bool { return c.whole(0, 1, 3) })
		c.Within(time.Minute, "forgotten", func() bool { return len(c.Chunk(k.File, k.Index).Former) == 0 })
		for _, i := range []int{0, 1, 3} {
			c.s[i].Stop()
		}
		c.s[2].Start()
		c.Never(effort.Watch(t, 20*time.Minute), "removed", func() bool { return c.s[2].Replica(k).State == 0 })
		c.s[2].Stop()
		for _, i := range []int{0, 1, 3} {
			c.s[i].Start()
		}
		c.Within(time.Minute, "whole again", func() bool { return c.whole(0, 1, 3) })
		c.s[2].Start()
		c.Within(11*time.Minute, "removed", func() bool { return c.s[2].Replica(k).State == 0 })
	})
}

func TestServersAreSweptInParallel(t *testing.T) {
	for _, n := range []int{2, 20} {
		stage(t, func(t *testing.T, c *scene) {
			c.Config("mds.wd.rebalance", "0")
			for range n {
				c.addAt("a", "", 0)
			}
			c.large(5 * n)
			var unasked atomic.Int32
			for _, s := range c.s {
				unasked.Add(int32(min(s.Held(), 1)))
				s.Hook(func(m *metapb.Command) error {
					if m.GetRemove() != nil {
						unasked.Add(-1)
						if time.Sleep(time.Second); unasked.Load() > 0 {
							t.Errorf("%d servers wait for another", unasked.Load())
						}
					}
					return nil
				})
			}
			c.deleteFile(t)
			c.Within(time.Minute, "all is swept", c.isEmpty)
		})
	}
}
