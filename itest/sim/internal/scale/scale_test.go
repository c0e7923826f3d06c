package scale

import (
	"flag"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

var full = flag.Bool("full", false, "simulate 1,000 servers, 2,000 volumes and up to a million chunks")

func TestTheLeadersWorkFollowsTheChange(t *testing.T) {
	metatest.Long(t)
	sizes := []size{{24, 20, 400}, {24, 20, 4000}}
	if *full {
		sizes = []size{{1000, 2000, 100_000}, {1000, 2000, 1_000_000}}
	}
	for _, s := range sizes {
		t.Run(fmt.Sprint(s.chunks), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, s)
				c.measure("rolling reboot", c.rebootHosts)
				c.measure("change of leader", c.changeLeader)
				c.measure("dead disk", c.loseDisk)
				c.measure("new disk", c.fillDisk)
				time.Sleep(2 * pullTime)
			})
		})
	}
}

// budget is what a step may cost.
type budget struct{ pulls, entries int }

func (c *cluster) measure(name string, step func() budget) {
	c.pulls.Store(0)
	c.entries.Store(0)
	began := time.Now()
	most := step()
	cost := budget{int(c.pulls.Load()), int(c.entries.Load())}
	cost.entries = max(0, cost.entries-int(time.Since(began)/time.Second)) // events and samples
	c.T.Logf("%s: %v, %d replicas copied, %d Raft entries", name, time.Since(began).Round(time.Second), cost.pulls, c.entries.Load())
	if cost.pulls > most.pulls || cost.entries > most.entries {
		c.T.Errorf("%s costs %+v, but may cost %+v", name, cost, most)
	}
}

// rebootHosts reboots five hosts in turn.
func (c *cluster) rebootHosts() budget {
	rebooted := c.servers[:5*disksPerHost]
	for host := range slices.Chunk(rebooted, disksPerHost) {
		for _, s := range host {
			s.Stop()
		}
		c.await(10*time.Second, "the host is missed", func() bool { return !c.healthy() })
		for _, s := range host {
			s.Start()
		}
		c.await(10*time.Second, "the host is back", c.healthy)
	}
	return budget{entries: 3 * len(rebooted)}
}

func (c *cluster) changeLeader() budget {
	c.Lead()
	c.await(10*time.Second, "the new leader reports health", c.healthy)
	return budget{entries: len(c.servers)}
}

// entriesPerCopy is for joining, promoting, dropping and forgetting a replica without any batching.
const entriesPerCopy = 4

func (c *cluster) loseDisk() budget {
	dead := c.servers[0]
	dead.Stop()
	c.await(10*time.Second, "the disk is missed", func() bool { return !c.healthy() })
	c.await(time.Minute+time.Duration(dead.Held())*pullTime/4, "the replicas are rebuilt", c.healthy)
	return budget{dead.Held(), entriesPerCopy * dead.Held()}
}

// fillDisk expects a new disk to receive at least one replica at all times.
func (c *cluster) fillDisk() budget {
	share := c.servers[0].Held()
	c.Config("mds.wd.rebalance", "1")
	added := c.addDisk(0)
	c.await(time.Minute+time.Duration(share/2)*pullTime, "the disk has half of its share", func() bool {
		return added.Commands(func(cmd *metapb.Command) bool { return cmd.GetPull() != nil }) >= share/2
	})
	c.Config("mds.wd.rebalance", "0")
	return budget{2 * share, entriesPerCopy * 2 * share}
}
