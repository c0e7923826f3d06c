package scrub_test

import (
	"strings"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/packpb"
	"pstorage/meta/scrubpb"
)

func (c *scene) changePacks(change *packpb.Change) any {
	return c.Do(&fsmpb.Command{Command: &fsmpb.Command_Pack{Pack: change}})
}

// packed gives the chunk a pack. The last of the returned servers has only parity.
func (c *scene) packed() (*packpb.Pack, []*metatest.Server) {
	servers := append(c.s, c.Add("d"))
	time.Sleep(time.Second)
	id := c.changePacks(&packpb.Change{Change: &packpb.Change_Reserve{Reserve: &packpb.Reserve{}}}).(uint64)
	p := &packpb.Pack{Identity: &packpb.Identity{Id: id, File: c.v.File, Data: 2, Parity: 2}}
	for _, s := range servers {
		p.Shards = append(p.Shards, &packpb.Shard{Server: s.ID})
	}
	c.changePacks(&packpb.Change{Change: &packpb.Change_Install{Install: &packpb.Install{Pack: p, Domain: "host"}}})
	return p, servers
}

func (c *scene) checkEachVerifiedOnce(p *packpb.Pack, servers []*metatest.Server) {
	c.T.Helper()
	for number, s := range servers {
		n := s.Commands(func(c *metapb.Command) bool {
			m := c.GetExamine()
			return m.GetMode() == scrubpb.Examine_VERIFY && fsm.ShardKey(p.Name(number)) == fsm.ChunkKey{File: m.GetChunk().GetFile(), Index: m.GetChunk().GetIndex()}
		})
		if n != 1 {
			c.T.Errorf("shard %d was verified %d times", number, n)
		}
	}
}

func TestARequestedScrubVerifiesEveryShard(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		p, servers := c.packed()
		if run := c.finished(c.request("/f"), time.Minute); run.Checked != 1 {
			t.Errorf("%v", run)
		}
		c.checkEachVerifiedOnce(p, servers)
		servers[3].Stop()
		if run := c.finished(c.request("/f"), 3*time.Minute); run.Skipped != 1 || !strings.Contains(run.Obstacle, "is down") {
			t.Errorf("without a shard: %v", run)
		}
	})
}

func TestAPeriodicScrubVerifiesEveryShardThatIsNotLost(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.offline_tout", "30s")
		p, servers := c.packed()
		due := &scrubpb.State{LastStarted: time.Now().Add(-48 * time.Hour).Unix()}
		c.setState(due)
		c.finished(1, time.Minute)
		c.checkEachVerifiedOnce(p, servers)

		servers[3].Stop()
		due.LastId = 1
		c.setState(due)
		c.Never(20*time.Second, "it omits a server that is expected back", func() bool { return c.state().Completed != 0 })
		if run := c.finished(2, 2*time.Minute); run.Checked != 1 {
			t.Errorf("a shard that cannot be rebuilt holds up the scrub: %v", run)
		}
	})
}
