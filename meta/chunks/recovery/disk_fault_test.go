package recovery_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// failDisk detaches a server, and reports a fault on its behalf.
func (c *scene) failDisk(t *testing.T, which int, hangs bool) {
	t.Helper()
	c.s[which].Stop()
	synctest.Wait()
	_, err := c.Leader().Starting(t.Context(), &metapb.StartingRequest{Id: c.s[which].ID, ClusterId: metatest.ClusterID,
		DiskFault: &metapb.DiskFault{Reason: "/disk: broken", Hangs: hangs}})
	if err != nil {
		t.Fatal(err)
	}
}

func TestFailedDisksAreRebuiltAtOnceAndBeyondTheOfflineLimit(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "1")
		c.add(2)
		c.failDisk(t, 1, false)
		c.failDisk(t, 2, false)
		c.Within(15*time.Second, "both are replaced", func() bool { return c.whole(0, 3, 4) })
		conditions := c.status(t).Conditions
		if !slices.ContainsFunc(conditions, func(c *metapb.Condition) bool { return strings.Contains(c.String(), "/disk: broken") }) {
			t.Errorf("no condition gives the reason: %v", conditions)
		}
	})
}

// Otherwise the status advises a smaller failure domain beside the replacement of the disk.
func TestAFailedDiskIsTheCauseForChunksThatWereNeverOnIt(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.failDisk(t, 2, false)
		c.Within(5*time.Second, "it is dropped", func() bool { return c.whole(0, 1) })
		c.Create("/new", 3, 2)
		c.Client('b', 1).Open("/new").Allocate(1)
		time.Sleep(time.Minute)
		conditions := c.status(t).Conditions
		i := slices.IndexFunc(conditions, func(c *metapb.Condition) bool {
			return c.Code == "chunks-degraded" && slices.Contains(c.Objects, "new")
		})
		if i < 0 || conditions[i].Cause == 0 || !strings.Contains(conditions[conditions[i].Cause-1].Summary, "/disk: broken") {
			t.Errorf("the missing replicas are not blamed on the disk: %v", conditions)
		}
	})
}

func TestAHungDiskIsRebuiltAfterTheTimeout(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.offline_tout", "30s")
		c.Config("mds.wd.rebalance", "0")
		c.add(1)
		c.failDisk(t, 2, true)
		c.Never(25*time.Second, "it is replaced early", func() bool { return !c.whole(0, 1, 2) })
		c.Within(15*time.Second, "it is replaced", func() bool { return c.whole(0, 1, 3) })
	})
}

func TestARepairedDiskGetsTheUsualTimeoutAgain(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.failDisk(t, 2, false)
		c.Within(5*time.Second, "it is dropped", func() bool { return c.whole(0, 1) })
		c.s[2].Start()
		c.Within(5*time.Second, "it is rebuilt", func() bool { return c.whole(0, 1, 2) })
		c.s[2].Stop()
		c.Never(30*time.Second, "it is dropped again", func() bool { return !c.whole(0, 1, 2) })
	})
}

func TestADiskThatKeepsFailingIsReportedWhileItsServerIsInUse(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		reported := func() bool { return has(c.status(t), "disk-errors") }
		c.s[2].SetDiskErrors(9)
		c.Never(5*time.Second, "a few errors are reported", reported)
		c.s[2].SetDiskErrors(10)
		c.Within(5*time.Second, "the disk is reported", reported)
		c.s[2].Stop()
		c.s[2].SetDiskErrors(0)
		c.s[2].Start()
		c.Within(5*time.Second, "the report ends", func() bool { return !reported() })
	})
}

// flap disconnects a server repeatedly, for three seconds each time.
func (c *scene) flap(which, times int, up time.Duration) {
	for range times {
		c.s[which].Stop()
		time.Sleep(3 * time.Second)
		c.s[which].Start()
		time.Sleep(up)
	}
}

func TestAFlappingServerIsReplacedAndUsedAgainOnceStable(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.offline_tout", "30s")
		c.Config("mds.wd.rebalance", "0")
		c.add(1)
		if c.flap(2, 5, 2*time.Second); !c.whole(0, 1, 2) {
			t.Fatal("it was replaced before the timeout")
		}
		if c.flap(2, 4, 2*time.Second); !c.whole(0, 1, 3) {
			t.Fatal("it was not replaced")
		}
		c.failDisk(t, 3, false)
		c.Never(20*time.Second, "it gets replicas", func() bool { return c.whole(0, 1, 2) })
		c.Within(20*time.Second, "it gets replicas", func() bool { return c.whole(0, 1, 2) })
	})
}

func TestOccasionalRestartsDoNotAddUp(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.offline_tout", "30s")
		c.Config("mds.wd.rebalance", "0")
		c.add(1)
		if c.flap(2, 5, 65*time.Second); !c.whole(0, 1, 2) {
			t.Error("it was replaced")
		}
	})
}
