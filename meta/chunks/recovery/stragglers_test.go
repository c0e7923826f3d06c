package recovery_test

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// idleDisks lets no server's load explain slow answers.
func (c *scene) idleDisks() {
	for _, s := range c.s {
		s.SetActivity(&metapb.Activity{Disk: &metapb.DiskLoad{}})
	}
	time.Sleep(2 * time.Second) // for a heartbeat
}

// openLax opens a new volume with one chunk, which takes writes with a single replica.
func (c *scene) openLax(path string, host byte) *metatest.Volume {
	c.Create(path, 3, 1)
	v := c.Client(host, 2).Open(path)
	v.Reconcile()
	v.Allocate(1)
	return v
}

// reportSlow returns whether the reply says that the server has left the volume's first chunk.
func (c *scene) reportSlow(v *metatest.Volume, which int) bool {
	reply, err := c.Leader().Drop(c.T.Context(), &metapb.DropRequest{Client: v.ID, File: v.File, Epoch: v.Epoch,
		Server: c.s[which].ID, Indices: []uint32{0}, Reason: metapb.ReasonSlow})
	if err != nil {
		c.T.Error(err)
	}
	return len(reply.GetDropped()) > 0
}

func TestAHolderThatMissedAReplyCannotDropASecondStraggler(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		v := c.openLax("/lax", 'a')
		c.idleDisks()
		c.reportSlow(v, 2)
		if c.reportSlow(v, 1) || c.server(t, 1).Failing {
			t.Error("a second server was excluded; the members are", c.Chunk(v.File, 0).Insync)
		}
		if !c.reportSlow(v, 2) {
			t.Error("the repeated request does not report the drop")
		}
	})
}

func TestTwoHoldersCannotExcludeTwoOfThreeServers(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		volumes := []*metatest.Volume{c.openLax("/one", 'a'), c.openLax("/two", 'b')}
		c.idleDisks()
		var holders sync.WaitGroup
		for i, v := range volumes {
			holders.Go(func() { c.reportSlow(v, i) })
		}
		holders.Wait()
		if c.server(t, 0).Failing == c.server(t, 1).Failing {
			t.Error("both servers were excluded, or neither")
		}
		if volumes[0].Allocate(2); len(c.Chunk(volumes[0].File, 1).Insync) != 2 {
			t.Error("a new chunk has the members", c.Chunk(volumes[0].File, 1).Insync)
		}
	})
}

func TestAStragglerStaysBesideAMemberThatIsDown(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[0].Stop()
		if c.idleDisks(); c.reportSlow(c.v, 2) {
			t.Error("only one running server has a replica")
		}
	})
}

func TestOnlyAStoppedServerIsToBeStarted(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		check := func(want string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			all := c.status(t).Conditions
			i := slices.IndexFunc(all, func(c *metapb.Condition) bool { return c.Code == "chunks-degraded" })
			if i < 0 || !strings.Contains(strings.ToLower(all[i].Advice), want) {
				t.Errorf("no advice %q in %v", want, all)
			}
		}
		c.idleDisks()
		c.reportSlow(c.v, 2)
		check("chunk server 1027, and restart it to end the exclusion")
		c.s[2].Stop()
		check("start chunk server 1027")
	})
}
