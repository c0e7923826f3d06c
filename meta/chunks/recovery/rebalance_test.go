package recovery_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/meta/metapb"
)

// large creates a volume with n chunks of one replica.
func (c *scene) large(n int) {
	single := &metapb.Attributes{ReplicasNorm: 1, ReplicasMin: 1}
	if _, err := c.Leader().Create(c.T.Context(), &metapb.CreateRequest{Path: "/f", Size: 1 << 40, Attributes: single}); err != nil {
		c.T.Fatal(err)
	}
	c.v = c.Client('a', 1).Open("/f")
	c.v.Reconcile()
	c.v.Allocate(n)
	time.Sleep(3 * time.Second)
}

func (c *scene) searched() int {
	r := prometheus.NewRegistry()
	r.MustRegister(c.Leader())
	families, err := r.Gather()
	for _, f := range families {
		if f.GetName() == "pstorage_mds_recovery_searched_chunks_total" {
			return int(f.Metric[0].Counter.GetValue())
		}
	}
	c.T.Fatalf("the metric is missing: %v", err)
	return 0
}

// addPulling adds a server for which each pull takes some time, and counts these.
func (c *scene) addPulling(host string, each time.Duration) *atomic.Int32 {
	var pulls atomic.Int32
	s := c.Add(host)
	s.Hook(func(m *metapb.Command) error {
		if m.GetPull() != nil {
			pulls.Add(1)
			time.Sleep(each)
		}
		return nil
	})
	c.s = append(c.s, s)
	return &pulls
}

func TestANewDiskFillsAtItsOwnSpeed(t *testing.T) {
	for _, n := range []int{100, 1000} {
		stage(t, func(t *testing.T, c *scene) {
			c.Config("mds.wd.rebalance", "0")
			c.Config("mds.wd.recovery_streams", "64") // 16 for moves
			c.addAt("a", "", 0)
			c.large(n)
			pulls := c.addPulling("b", 100*time.Millisecond)
			time.Sleep(3 * time.Second)
			before := c.searched()
			c.Config("mds.wd.rebalance", "1")
			c.Within(5*time.Second, "it has its share", func() bool { return c.s[0].Held() <= n*52/100 })
			time.Sleep(20 * time.Second)
			moves, searched := int(pulls.Load()), c.searched()-before
			if t.Logf("%d chunks: %d moves, %d searched", n, moves, searched); moves > n*52/100 || searched > 4*moves {
				t.Error("too much work")
			}
		})
	}
}

func TestASlowNewDiskDoesNotHoldUpAnother(t *testing.T) {
	stage(t, func(t *testing.T, c *scene) {
		const n = 450
		c.Config("mds.wd.rebalance", "0")
		c.addAt("a", "", 0)
		c.large(n)
		c.addPulling("b", 30*time.Second)
		c.addPulling("c", 0)
		time.Sleep(3 * time.Second)
		c.Config("mds.wd.rebalance", "1")
		c.Within(20*time.Second, "the fast one has its share", func() bool { return c.s[2].Held() >= n*3/10 })
	})
}

func TestRebalancingSparesAServerThatKeepsRestarting(t *testing.T) {
	stage(t, func(t *testing.T, c *scene) {
		const n = 100
		c.Config("mds.wd.rebalance", "0")
		c.addAt("a", "", 0)
		c.large(n)
		pulls := c.addPulling("b", 0)
		for i := range 3 {
			time.Sleep(30 * time.Second)
			c.s[1].Stop()
			time.Sleep(time.Second)
			if c.s[1].Start(); i == 0 {
				c.Config("mds.wd.rebalance", "1")
			}
		}
		if moves := pulls.Load(); moves > 0 {
			t.Errorf("%d replicas have moved to it", moves)
		}
		c.Within(90*time.Second, "it has its share once it is stable", func() bool { return c.s[0].Held() <= n*52/100 })
	})
}

func TestTheDisksOfAHostShareItsStreams(t *testing.T) {
	for _, disks := range []int{4, 40} {
		stage(t, func(t *testing.T, c *scene) {
			c.Config("mds.wd.rebalance", "0")
			c.Config("mds.wd.recovery_streams", "1")
			for range 8 {
				c.addAt("a", "", 0)
			}
			c.large(64)
			var pulls []*atomic.Int32
			for range disks {
				pulls = append(pulls, c.addPulling("b", 100*time.Millisecond))
			}
			time.Sleep(3 * time.Second)
			c.set(t, &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1})
			before := int32(0)
			c.Within(time.Minute, "all are pulled", func() bool { // which polls twice during a pull
				begun := int32(0)
				for _, p := range pulls {
					begun += p.Load()
				}
				if begun-before > 3 {
					t.Errorf("%d disks begin %d pulls at once", disks, begun-before)
				}
				before = begun
				return begun >= 64
			})
		})
	}
}

func TestOneSearchMovesAVolumeToItsTier(t *testing.T) {
	for _, n := range []int{40, 400} {
		stage(t, func(t *testing.T, c *scene) {
			c.addAt("a", "", 0)
			c.addAt("b", "", 1)
			c.large(n)
			before := c.searched()
			c.set(t, &metapb.Attributes{Tier: 1 + 1})
			c.Within(5*time.Minute, "all have moved", func() bool { return c.s[0].Held() == 0 })
			if searched := c.searched() - before; searched > n {
				t.Errorf("%d chunks were searched for %d moves", searched, n)
			}
		})
	}
}
