package recovery_test

import (
	"testing"
	"time"

	"pstorage/meta/metapb"
)

func TestAServerThatReturnsKeepsAllOfItsReplicas(t *testing.T) {
	stage(t, func(t *testing.T, c *scene) {
		const chunks = 200 // more than a server resyncs at once
		c.Config("mds.wd.rebalance", "0")
		c.addPulling("a", 100*time.Millisecond)
		c.addAt("b", "", 0)
		mirrored := &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1}
		if _, err := c.Leader().Create(t.Context(), &metapb.CreateRequest{Path: "/f", Size: 1 << 40, Attributes: mirrored}); err != nil {
			t.Fatal(err)
		}
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(chunks)
		copies := c.addPulling("c", 0)
		c.s[0].Stop()
		if _, err := v.Drop(c.s[0].ID); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		c.s[0].Start()
		c.Within(time.Minute, "all are resynced", func() bool { return copies.Load() > 0 || c.Insync(v.File, chunks, c.s[0].ID, c.s[1].ID) })
		if copies.Load() > 0 {
			t.Errorf("%d chunks were copied to another server", copies.Load())
		}
	})
}
