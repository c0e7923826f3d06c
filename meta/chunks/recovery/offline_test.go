package recovery_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func TestADisasterIsNotAnsweredWithCopies(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "1")
		c.add(2)
		c.s[1].Stop()
		c.s[2].Stop()
		c.Never(10*time.Minute, "copies are made", func() bool { return !c.whole(0, 1, 2) })
		c.s[2].Start()
		c.Within(time.Minute, "one is offline: it is replaced", func() bool { return !c.whole(0, 1, 2) && len(c.Chunk(c.v.File, 0).Insync) == 3 })
	})
}

func TestAsManyHostsMayFailAsTheParameterSays(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "10")
		c.Config("mds.wd.max_offline_cs_hosts", "1")
		c.add(2)
		c.s[1].Stop()
		c.s[2].Stop()
		c.Never(10*time.Minute, "copies are made", func() bool { return !c.whole(0, 1, 2) })
		c.Config("mds.wd.max_offline_cs_hosts", "2")
		c.Within(time.Minute, "two hosts may be offline: what they had is replaced",
			func() bool { return !c.whole(0, 1, 2) && len(c.Chunk(c.v.File, 0).Insync) == 3 })
	})
}

// A host of which one server is up has not failed.
func TestAHostWithAServerThatIsUpHasNotFailed(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "10")
		c.Config("mds.wd.max_offline_cs_hosts", "1")
		c.s = append(c.s, c.Add("b")) // beside the second
		c.add(1)
		c.s[1].Stop()
		c.s[2].Stop()
		c.Within(10*time.Minute, "what was offline is replaced", func() bool { return !c.whole(0, 1, 2) && len(c.Chunk(c.v.File, 0).Insync) == 3 })
	})
}

// replaced tells whether each chunk has three in sync, and none of these.
func (c *scene) replaced(which ...int) bool {
	for _, k := range metatest.Keys(c.v.File, chunks) {
		r := c.Chunk(k.File, k.Index)
		if len(r.Insync) != 3 || slices.ContainsFunc(c.ids(which...), r.Member) {
			return false
		}
	}
	return true
}

// Disks that died long ago, and servers that were never used, do not stop recovery.
func TestServersThatNobodyMissesAreNoDisaster(t *testing.T) {
	metatest.Long(t)
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "1")
		c.Config("mds.wd.max_offline_cs_hosts", "1")
		c.add(4)
		c.s[6].Stop()
		for _, dead := range [][]int{{1}, {1, 2}} {
			last := dead[len(dead)-1]
			c.s[last].Stop()
			c.drop(t, last)
			c.Within(6*time.Minute, "it is replaced", func() bool { return c.replaced(dead...) })
			time.Sleep(10 * time.Second)
			c.Lead() // the new leader has to find out again
			time.Sleep(time.Second)
		}
		c.Never(6*time.Minute, "recovery stops", func() bool { return c.status(t).Recovery.Stopped })
	})
}

// A server counts as missed until the last chunk that it was dropped from is whole. Otherwise
// servers could fail one after another without end.
func TestAServerThatIsBeingReplacedIsStillMissed(t *testing.T) {
	metatest.Long(t)
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "1")
		c.add(1)
		broken := true
		c.s[3].Hook(func(m *metapb.Command) error {
			if m.GetPull() != nil && broken {
				return errors.New("source does not answer")
			}
			return nil
		})
		c.s[1].Stop()
		c.Within(6*time.Minute, "the first is dropped", func() bool { return c.whole(0, 2) })
		c.s[2].Stop()
		c.Within(6*time.Minute, "recovery stops", func() bool { return c.status(t).Recovery.Stopped })
		broken = false
		c.Never(10*time.Minute, "the second is dropped", func() bool { return !c.whole(0, 2) })
		c.s[2].Start()
		c.Within(time.Minute, "the first is replaced", func() bool { return c.whole(0, 2, 3) })
		c.s[2].Stop()
		c.Never(6*time.Minute, "recovery stops again", func() bool { return c.status(t).Recovery.Stopped })
	})
}

func TestACorruptReplicaIsReplacedWhileRecoveryIsStopped(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "1")
		c.add(2)
		c.set(t, &metapb.Attributes{ReplicasNorm: 5, ReplicasMin: 3})
		c.Within(10*time.Second, "five in sync", func() bool { return c.whole(0, 1, 2, 3, 4) })
		for _, which := range []int{3, 4} {
			c.s[which].Stop()
			c.drop(t, which)
		}
		time.Sleep(4*time.Minute + 50*time.Second) // polling the status all that time is expensive
		c.Within(70*time.Second, "recovery stops", func() bool { return c.status(t).Recovery.Stopped })
		before := c.Chunk(c.v.File, 1).Version
		c.s[0].Report(&metapb.BadReplicas{File: c.v.File, Indices: []uint32{1}, What: "checksum", Corrupt: true})
		c.Within(5*time.Second, "rebuilt", func() bool { return c.Chunk(c.v.File, 1).Version > before+1 && c.whole(0, 1, 2) })
		c.add(1)
		c.Never(time.Minute, "what is offline is copied", func() bool { return !c.whole(0, 1, 2) })
	})
}

func TestTheServersOfOneHostCountAsOneFailure(t *testing.T) {
	for _, failed := range []int{6, 12} { // those that share a journal SSD, and the whole host
		play(t, func(t *testing.T, c *scene) {
			const count = 16
			c.Config("mds.wd.offline_tout", "10s")
			for range 11 {
				c.s = append(c.s, c.Add("c"))
			}
			c.add(0)
			c.v.Allocate(count)
			c.add(1)
			lost := c.s[2 : 2+failed]
			for _, s := range lost {
				s.Stop()
			}
			degraded := func(k fsm.ChunkKey) bool {
				chunk := c.Chunk(k.File, k.Index)
				return len(chunk.Insync) < 3 || slices.ContainsFunc(lost, func(s *metatest.Server) bool { return chunk.Member(s.ID) })
			}
			c.Within(time.Minute, "all replicas are rebuilt", func() bool { return !slices.ContainsFunc(metatest.Keys(c.v.File, count), degraded) })
		})
	}
}

func TestTheStatusSaysThatARebuildWaitsForSpace(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		c.drop(t, 2)
		c.s[2].SetFree(0)
		c.s[2].Hook(func(m *metapb.Command) error {
			if m.GetPull() != nil {
				return errors.New("no space left on device")
			}
			return nil
		})
		c.s[2].Start()
		c.Within(time.Minute, "the status names the obstacle", func() bool {
			return slices.ContainsFunc(c.status(t).Conditions, func(c *metapb.Condition) bool {
				return c.Code == "chunks-degraded" && strings.Contains(c.What, "need a full chunk server")
			})
		})
	})
}

func TestStoppedRecoveryStillMakesChunksWritable(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "1")
		c.Config("mds.wd.offline_tout", "10s")
		c.add(2)
		c.s[1].Stop()
		c.s[2].Stop()
		c.Within(time.Minute, "recovery stops", func() bool { return c.status(t).Recovery.Stopped })
		c.drop(t, 1)
		c.drop(t, 2)
		c.Within(10*time.Second, "the chunk has its minimum", func() bool { return len(c.Chunk(c.v.File, 0).Insync) == 2 })
		c.Never(time.Minute, "it gets a third replica", func() bool { return len(c.Chunk(c.v.File, 0).Insync) > 2 })
	})
}
