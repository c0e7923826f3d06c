package recovery_test

import (
	"testing"
	"time"

	"pstorage/meta/metatest"
)

// R7lease is about chunks: if a holder cannot reconcile one, since a server is down, that one is
// not rebuilt, and the others are.
func TestChunksAreRebuiltThoughOthersAreNotReconciled(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		c.drop(t, 2)
		first := c.v
		c.v = c.Client('a', 2).Open("/f")
		c.s[2].Start()
		whole := func(from, to uint32) bool {
			for _, k := range metatest.Keys(c.v.File, chunks)[from:to] {
				if r := c.Chunk(k.File, k.Index); len(r.Insync) < 3 || len(r.Syncing) > 0 {
					return false
				}
			}
			return true
		}
		if ok, _ := first.Renew(); ok {
			t.Fatal("the old holder has its lease still")
		}
		c.Never(2*time.Second, "rebuilt before anything is reconciled", func() bool { return !c.whole(0, 1) })
		c.v.ReconcileBut(0)
		c.Within(3*time.Second, "the others in sync", func() bool { return whole(1, chunks) })
		c.Never(3*time.Second, "rebuilt before it is reconciled", func() bool { return len(c.Chunk(c.v.File, 0).Insync)+len(c.Chunk(c.v.File, 0).Syncing) > 2 })
		c.v.Reconcile()
		c.Within(3*time.Second, "all in sync", func() bool { return c.whole(0, 1, 2) })
	})
}

// A new holder has to reconcile every chunk again.
func TestWhatIsPartlyReconciledIsSoForOneEpoch(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.v = c.Client('a', 2).Open("/f")
		c.v.ReconcileBut(0)
		c.s[2].Stop()
		c.drop(t, 2)
		c.v = c.Client('a', 3).Open("/f")
		c.s[2].Start()
		c.Never(3*time.Second, "rebuilt", func() bool { return !c.whole(0, 1) })
		c.v.ReconcileBut(1)
		c.Within(3*time.Second, "the first in sync", func() bool { return len(c.Chunk(c.v.File, 0).Insync) == 3 })
	})
}
