package scale

import (
	"flag"
	"fmt"
	"runtime"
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
	sizes := []size{{24, 20, 400, 16}, {24, 20, 4000, 16}}
	if *full {
		sizes = []size{{1000, 2000, 100_000, 1024}, {1000, 2000, 1_000_000, 1024}}
	}
	for _, s := range sizes {
		t.Run(fmt.Sprint(s.chunks), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, s)
				c.measure("rolling reboot", c.rebootHosts)
				c.measure("dead disk", c.loseDisk)
				c.measure("new disk", c.fillDisk)
				c.measure("change of leader", c.changeLeader)
				c.logHeap()
			})
		})
	}
}

// budget is what a step may cost.
type budget struct {
	pulls, entries int
	searched       int // chunks read in searches for moves
	inventory      int // entries of unfinished inventories, at one time
	attempts       int // under way at one time; a search copies their list under the recovery lock
}

func (c *cluster) measure(name string, step func() budget) {
	c.pulls.Store(0)
	c.entries.Store(0)
	c.inventory.takePeak()
	c.attempts = 0
	leader, searched, began, cpu := c.Leader(), c.searched(), time.Now(), cpuTime()
	limit := step()
	if c.Leader() != leader {
		searched = 0
	}
	cost := budget{int(c.pulls.Load()), int(c.entries.Load()), c.searched() - searched, c.inventory.takePeak(), c.attempts}
	limit.entries += int(time.Since(began) / time.Second) // events and samples
	c.T.Logf("%s: %v, %v of CPU, %+v", name, time.Since(began).Round(time.Second), cpuTime()-cpu, cost)
	if cost.pulls > limit.pulls || cost.entries > limit.entries || cost.searched > limit.searched ||
		cost.inventory > limit.inventory || cost.attempts > limit.attempts {
		c.T.Errorf("%s may cost only %+v", name, limit)
	}
}

// logHeap ends the leader to find out how much memory it and its connections hold.
func (c *cluster) logHeap() {
	before := liveHeap()
	c.Depose()
	time.Sleep(2 * pullTime)
	c.T.Logf("heap of the leader: %d KiB", (before-liveHeap())>>10)
}

// fullest returns the most replicas of any server.
func (c *cluster) fullest() (n int) {
	for _, s := range c.servers {
		n = max(n, s.Held())
	}
	return n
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
	return budget{entries: 3 * len(rebooted), inventory: disksPerHost * c.fullest()}
}

// changeLeader allows one search, which reads a few chunks twice. Only a few servers at a time get
// beyond the first page of their inventory.
func (c *cluster) changeLeader() budget {
	cpu := cpuTime()
	c.Lead()
	c.Client('a', 1).Open("/v0").Reconcile()
	c.T.Logf("a volume is open after %v of CPU", cpuTime()-cpu)
	c.await(10*time.Second, "the new leader reports health", c.healthy)
	turns := max(4, runtime.GOMAXPROCS(0)/2)
	return budget{entries: len(c.servers), searched: c.size.chunks * 101 / 100, inventory: len(c.servers)*c.size.inventoryPage + turns*c.fullest()}
}

// entriesPerCopy is for joining, promoting, dropping and forgetting a replica without any batching.
const entriesPerCopy = 4

func (c *cluster) loseDisk() budget {
	dead := c.servers[0]
	dead.Stop()
	c.await(10*time.Second, "the disk is missed", func() bool { return !c.healthy() })
	c.await(time.Minute+time.Duration(dead.Held())*pullTime/4, "the replicas are rebuilt", c.healthy)
	return budget{pulls: dead.Held(), entries: entriesPerCopy * dead.Held(), attempts: 512}
}

// fillDisk expects a new disk to receive replicas at two thirds of its speed or more.
func (c *cluster) fillDisk() budget {
	share := c.servers[0].Held()
	c.Config("mds.wd.rebalance", "1")
	added := c.addDisk(0)
	c.await(15*time.Second+time.Duration(share/2)*pullTime/moveStreams*3/2, "the disk has half of its share", func() bool {
		return c.healthy() && added.Commands(func(cmd *metapb.Command) bool { return cmd.GetPull() != nil }) >= share/2
	})
	c.Config("mds.wd.rebalance", "0")
	time.Sleep(5 * pullTime) // the running moves finish
	const searchedPerMove = 256
	return budget{pulls: 2 * share, entries: entriesPerCopy * 2 * share, searched: searchedPerMove * int(c.pulls.Load()), attempts: 256}
}
