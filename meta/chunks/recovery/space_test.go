package recovery_test

import (
	"slices"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// leave gives a server free space beyond that of its present replicas.
func leave(s *metatest.Server, bytes uint64) {
	s.SetFree(uint64(s.Held())*metatest.ReplicaBytes + bytes)
}

func (c *scene) reports(t *testing.T, code string) bool {
	t.Helper()
	s, err := c.Leader().Status(t.Context(), &metapb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(s.Conditions, func(c *metapb.Condition) bool { return c.Code == code })
}

// spareWithRoomFor adds a server on which so many replicas fit beside the headroom, and one more
// within it.
func (c *scene) spareWithRoomFor(replicas uint64) *metatest.Server {
	c.Config("mds.wd.rebalance", "0")
	c.Config("mds.wd.offline_tout", "5s")
	c.add(1)
	s := c.s[len(c.s)-1]
	leave(s, (replicas+1)*metatest.ReplicaBytes+20<<20)
	time.Sleep(2 * time.Second)
	return s
}

func TestARebuildLeavesHeadroomAndResumes(t *testing.T) {
	for name, resume := range map[string]func(*scene){
		"space is added":  func(c *scene) { leave(c.s[3], 1<<30) },
		"headroom is off": func(c *scene) { c.Config("mds.alloc.headroom", "0"); leave(c.s[3], 3*metatest.ReplicaBytes+1<<20) },
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				spare := c.spareWithRoomFor(2)
				c.s[2].Stop()
				c.drop(t, 2)
				c.Never(time.Minute, "the headroom is used", func() bool { return spare.Held() > 2 })
				if spare.Held() != 2 || !c.reports(t, "rebuild-paused") {
					t.Fatalf("%d replicas are rebuilt; the pause is reported: %v", spare.Held(), c.reports(t, "rebuild-paused"))
				}
				resume(c)
				c.Within(20*time.Second, "rebuilt", func() bool { return c.whole(0, 1, 3) })
				time.Sleep(15 * time.Second)
				if c.reports(t, "rebuild-paused") {
					t.Error("the pause is still reported")
				}
			})
		})
	}
}

func TestUrgentRebuildsUseTheHeadroom(t *testing.T) {
	for name, minimum := range map[string]uint32{"below the minimum": 2, "last replica": 1} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				_, err := c.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/f",
					Attributes: &metapb.Attributes{ReplicasNorm: 3, ReplicasMin: minimum}})
				if err != nil {
					t.Fatal(err)
				}
				first, second := c.spareWithRoomFor(0), c.spareWithRoomFor(0)
				for _, i := range []int{1, 2} {
					c.s[i].Stop()
					c.drop(t, i)
				}
				time.Sleep(time.Minute)
				if got := first.Held() + second.Held(); got != chunks {
					t.Errorf("%d replicas are rebuilt, want one for each of %d chunks", got, chunks)
				}
			})
		})
	}
}

func TestAReturningServerCatchesUpWithinItsHeadroom(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		leave(c.s[2], 20<<20)
		c.returns(t, nil)
		c.Within(5*time.Second, "in sync", func() bool { return c.whole(0, 1, 2) })
	})
}

func TestDrainingLeavesHeadroom(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		spare := c.spareWithRoomFor(chunks - 1)
		_, err := c.Leader().RemoveServers(t.Context(), &metapb.RemoveServersRequest{Ids: c.ids(2), Action: metapb.RemoveServersRequest_RELEASE})
		if err != nil {
			t.Fatal(err)
		}
		c.Never(time.Minute, "the headroom is used", func() bool { return spare.Held() == chunks })
		if !c.reports(t, "work-paused") {
			t.Error("the pause is not reported")
		}
		leave(spare, 1<<30)
		c.Within(20*time.Second, "drained", func() bool { return c.whole(0, 1, 3) })
	})
}

func TestASecondReplicaIsNotUrgentIfNoneWasLost(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.rebalance", "0")
		c.Create("/single", 1, 1)
		v := c.Client('b', 1).Open("/single")
		v.Reconcile()
		v.Allocate(1)
		for _, s := range c.s {
			leave(s, 20<<20)
		}
		time.Sleep(2 * time.Second)
		_, err := c.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/single",
			Attributes: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1}})
		if err != nil {
			t.Fatal(err)
		}
		c.Never(time.Minute, "the headroom is used", func() bool { return len(c.Chunk(v.File, 0).Insync) > 1 })
	})
}
