package scrub_test

import (
	"strings"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
	"pstorage/meta/scrubpb"
)

func (c *scene) changePacks(change *packpb.Change) any {
	return c.Do(&fsmpb.Command{Command: &fsmpb.Command_Pack{Pack: change}})
}

func TestARequestedScrubVerifiesEveryShard(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		servers := append(c.s, c.Add("d"))
		time.Sleep(time.Second)
		id := c.changePacks(&packpb.Change{Change: &packpb.Change_Reserve{Reserve: &packpb.Reserve{}}}).(uint64)
		p := &packpb.Pack{Identity: &packpb.Identity{Id: id, File: c.v.File, Data: 2, Parity: 2}}
		for _, s := range servers {
			p.Shards = append(p.Shards, &packpb.Shard{Server: s.ID})
		}
		c.changePacks(&packpb.Change{Change: &packpb.Change_Install{Install: &packpb.Install{Pack: p, Domain: "host"}}})
		if run := c.finished(c.request("/f"), time.Minute); run.Checked != 1 {
			t.Errorf("%v", run)
		}
		for number, s := range servers {
			n := s.Commands(func(c *metapb.Command) bool {
				m := c.GetExamine()
				return m.GetMode() == scrubpb.Examine_VERIFY && fsm.ShardKey(p.Name(number)) == fsm.ChunkKey{File: m.GetChunk().GetFile(), Index: m.GetChunk().GetIndex()}
			})
			if n != 1 {
				t.Errorf("shard %d was verified %d times", number, n)
			}
		}
		servers[3].Stop() // it has only parity
		if run := c.finished(c.request("/f"), 3*time.Minute); run.Skipped != 1 || !strings.Contains(run.Obstacle, "is down") {
			t.Errorf("without a shard: %v", run)
		}
	})
}
