package recovery_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

var errUnknown = errors.New("unknown command")

// recreated tells whether all chunks are on servers other than the first three, whole.
func (c *scene) recreated() bool {
	for _, k := range metatest.Keys(c.v.File, chunks) {
		r := c.Chunk(k.File, k.Index)
		if len(r.Insync) != 3 || r.Member(c.s[0].ID) || r.Member(c.s[1].ID) || r.Member(c.s[2].ID) {
			return false
		}
	}
	return true
}

func TestChunksWithoutAnyCopyAreRecreatedWhenTheirServersAreDroppedByForce(t *testing.T) {
	metatest.Long(t)
	play(t, func(t *testing.T, c *scene) {
		c.add(3)
		for i := range 3 {
			c.s[i].Stop()
		}
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1)
		c.Never(10*time.Minute, "what a server may bring back is recreated", func() bool { return c.status(t).LostBlocks > 0 })
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 2)
		c.Within(time.Minute, "all chunks are recreated", c.recreated)
		if s := c.status(t); s.LostBlocks == 0 || s.Losses == 0 {
			t.Errorf("lost: %d blocks, %d times", s.LostBlocks, s.Losses)
		}
		for _, s := range c.s[3:] {
			for _, k := range metatest.Keys(c.v.File, chunks) {
				if r := s.Replica(k); r.Version != c.Chunk(k.File, k.Index).Version {
					t.Errorf("%v on server %d has version %d", k, s.ID, r.Version)
				}
			}
		}
	})
}

// A server of a version that cannot create lost blocks gets no such replica: an empty one would
// read as zeros.
func TestServersThatCannotLoseAreNotUsedForLostChunks(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(4)
		c.s[3].Hook(func(m *metapb.Command) error {
			if m.GetPrepareLost() != nil {
				return errUnknown
			}
			return nil
		})
		for i := range 3 {
			c.s[i].Stop()
		}
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1, 2)
		c.Within(5*time.Minute, "all chunks are recreated", c.recreated)
	})
}

// R6confirm waits for replicas that may come back, not for one that an administrator has given up.
func TestUnverifiedReplicasDoNotWaitForAServerThatWasDroppedByForce(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, s := range c.s {
			s.Crash(sessions.CauseMachineDied, metatest.Keys(c.v.File, chunks)...)
		}
		c.s[0].Start()
		c.s[1].Start()
		c.Never(time.Minute, "one becomes the source while a better one may come back", func() bool { return !c.whole(0, 1, 2) })
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 2)
		c.Within(20*time.Second, "those that are there are whole", func() bool { return c.whole(0, 1) })
	})
}

// Few replicas are removed at a time: other requests wait behind, and a server that takes long to
// answer counts as silent.
func TestALargeVolumeIsRemovedInSmallSteps(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		ctx := context.Background()
		if _, err := c.Leader().Create(ctx, &metapb.CreateRequest{Path: "/big", Size: 400 << 20, Attributes: &metapb.Attributes{ChunkSize: 1 << 20}}); err != nil {
			t.Fatal(err)
		}
		v := c.Client('b', 1).Open("/big")
		v.Reconcile()
		v.Allocate(400)
		for _, s := range c.s {
			s.Hook(func(m *metapb.Command) error {
				time.Sleep(time.Duration(len(m.GetRemove().GetChunks())) * 30 * time.Millisecond)
				return nil
			})
		}
		if _, err := c.Leader().Remove(ctx, &metapb.RemoveRequest{Path: "/big", Force: true}); err != nil {
			t.Fatal(err)
		}
		c.Never(2*time.Minute, "a server is taken for dead", func() bool {
			for i := range c.s {
				if c.server(t, i).State != metapb.Server_ACTIVE {
					return true
				}
			}
			return false
		})
		for _, s := range c.s {
			if n := s.Held(); n != chunks {
				t.Errorf("server %d has %d replicas, want those of the other volume", s.ID, n)
			}
		}
	})
}

// R6prefer: one block that cannot be read is a smaller loss than all unflushed writes.
func TestABadBlockDoesNotMakeASourceOfOneThatHasLostMore(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		keys := metatest.Keys(c.v.File, chunks)
		c.s[0].Crash(sessions.CauseProcessDied, keys...)
		c.s[0].Hook(func(m *metapb.Command) error {
			if m.GetClearUnverified() != nil && !m.GetClearUnverified().Last {
				return errors.New("a block cannot be read")
			}
			return nil
		})
		for _, s := range c.s[1:] {
			s.Crash(sessions.CauseMachineDied, keys...)
		}
		for _, s := range c.s {
			s.Start()
		}
		c.Within(10*time.Second, "all in sync again", func() bool { return c.s[0].Replica(keys[0]).Cause == 0 && c.whole(0, 1, 2) })
		if got := c.Chunk(c.v.File, 0); got.Losses > 0 {
			t.Errorf("what was not flushed is lost: %+v", got)
		}
	})
}

// A replica with a block that cannot be read becomes the source if no other can.
func TestWhoRefusesToBeTheSourceIsAskedAgainWhenAllHave(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for i, s := range c.s {
			s.Crash(sessions.CauseMachineDied, metatest.Keys(c.v.File, chunks)...)
			s.Hook(func(m *metapb.Command) error {
				if m.GetClearUnverified() != nil && (i > 0 || !m.GetClearUnverified().Last) {
					return errors.New("a block cannot be read")
				}
				return nil
			})
		}
		for _, s := range c.s {
			s.Start()
		}
		c.Within(time.Minute, "one is the source", func() bool {
			for _, k := range metatest.Keys(c.v.File, chunks) {
				chunk := c.Chunk(k.File, k.Index)
				if !chunk.Member(c.s[0].ID) || c.s[0].Replica(k).Cause != sessions.CauseNone {
					return false
				}
			}
			return true
		})
	})
}
