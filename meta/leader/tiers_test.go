package leader_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
)

// tiered has three hosts in each of the tiers 0 and 1, and the volume f with data on tier 1.
type tiered struct {
	*metatest.Cluster
	t          *testing.T
	slow, fast []*metatest.Server
}

func withTiers(t *testing.T, test func(*tiered)) {
	synctest.Test(t, func(t *testing.T) {
		c := &tiered{Cluster: metatest.New(t), t: t}
		defer c.Close()
		c.Lead()
		for i := range 3 {
			c.slow = append(c.slow, c.AddAt(fmt.Sprint("hdd", i), "", 0))
			c.fast = append(c.fast, c.AddAt(fmt.Sprint("ssd", i), "", 1))
		}
		time.Sleep(6 * time.Second)
		c.Create("/f", 3, 2)
		c.setTier("/f", 1)
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(4)
		leave(t, c.Cluster, v)
		c.becomesHealthy()
		test(c)
	})
}

func (c *tiered) setTier(path string, tier uint32) {
	c.t.Helper()
	if _, err := c.Leader().SetAttributes(c.t.Context(), &metapb.SetAttributesRequest{Path: path, Attributes: &metapb.Attributes{Tier: tier + 1}}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *tiered) warns(code, volume string, words ...string) {
	c.t.Helper()
	time.Sleep(30 * time.Second)
	wantCondition(c.t, c.Cluster, health.Warning, code, volume, words...)
}

func (c *tiered) becomesHealthy() {
	c.t.Helper()
	time.Sleep(90 * time.Second)
	wantHealthy(c.t, c.Cluster)
}

func TestDataOnASlowerTierIsReportedUntilARetiredHostIsReplaced(t *testing.T) {
	withTiers(t, func(c *tiered) {
		release := &metapb.RemoveServersRequest{Ids: []uint32{c.fast[0].ID}, Action: metapb.RemoveServersRequest_RELEASE}
		if _, err := c.Leader().RemoveServers(t.Context(), release); err != nil {
			c.t.Fatal(err)
		}
		c.warns("tier-mismatch", "f", "on tier 0 instead of tier 1", "only 2 hosts of the 3")
		c.Lead()
		c.warns("tier-mismatch", "f", "only 2 hosts of the 3")
		c.AddAt("ssd3", "", 1)
		c.becomesHealthy()
	})
}

func TestAMoveThatDoesNotFitIsReported(t *testing.T) {
	withTiers(t, func(c *tiered) {
		c.setTier("/f", 0)
		c.becomesHealthy()
		c.fast[0].SetFree(64 << 20)
		time.Sleep(3 * time.Second)
		c.setTier("/f", 1)
		c.warns("tier-mismatch", "f", "too little free space")
		c.fast[0].SetFree(1 << 40)
		c.becomesHealthy()
	})
}

func TestATierWithoutDisksIsReported(t *testing.T) {
	withTiers(t, func(c *tiered) {
		c.setTier("/f", 3)
		c.warns("tier-mismatch", "f", "on tier 1 instead of tier 3, which has no chunk servers")
		c.setTier("/f", 1)
		c.becomesHealthy()
	})
}

func TestACloneThatReadsFromASlowerTierIsReported(t *testing.T) {
	withTiers(t, func(c *tiered) {
		cloned(c.t, c.Cluster, "/clone")
		c.setTier("/clone", 0)
		c.becomesHealthy() // a faster parent is no fault
		c.setTier("/clone", 1)
		c.setTier("/f", 0)
		c.warns("parent-slower", "clone", "from tier 0 instead of tier 1")
		c.setTier("/f", 1)
		c.becomesHealthy()
	})
}

func TestShardsOnAnotherTierAreReported(t *testing.T) {
	withTiers(t, func(c *tiered) {
		f, err := c.Leader().Lookup(t.Context(), &metapb.LookupRequest{Path: "/f"})
		if err != nil {
			c.t.Fatal(err)
		}
		installPack(c.Cluster, f.Id, 0, []*metatest.Server{c.fast[0], c.fast[1], c.slow[0]})
		c.Within(5*time.Second, "the shard is reported", func() bool {
			return slices.ContainsFunc(wellbeing(c.t, c.Cluster).Conditions, func(c *metapb.Condition) bool { return c.Code == "tier-mismatch" })
		})
	})
}

func TestTheTiersOfALargeClusterAreSurveyedInTheBackground(t *testing.T) {
	metatest.Long(t)
	withTiers(t, func(c *tiered) {
		for i := range 1001 {
			c.Create(fmt.Sprint("/v", i), 3, 2)
		}
		c.setTier("/f", 3)
		c.warns("tier-mismatch", "f", "no chunk servers")
		c.setTier("/f", 1)
		time.Sleep(5 * time.Second)
		wantHealthy(c.t, c.Cluster)
	})
}

func TestTheDefaultTierNeedsNoDisks(t *testing.T) {
	play(t, 0, func(t *testing.T, c *metatest.Cluster, _ []*metatest.Server) {
		for i := range 3 {
			c.AddAt(fmt.Sprint("ssd", i), "", 2)
		}
		time.Sleep(6 * time.Second)
		v := c.Client('a', 1).Open("/f")
		v.Reconcile()
		v.Allocate(1)
		leave(t, c, v)
		time.Sleep(3 * time.Second)
		wantHealthy(t, c)
	})
}
