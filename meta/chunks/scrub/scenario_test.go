package scrub_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// scene is a cluster of three servers with a file of one chunk on all of them, open and reconciled.
type scene struct {
	*metatest.Cluster
	s []*metatest.Server
	v *metatest.Volume
}

// play runs a test in virtual time.
func play(t *testing.T, test func(t *testing.T, c *scene)) {
	synctest.Test(t, func(t *testing.T) {
		c := &scene{Cluster: metatest.New(t)}
		defer c.Close()
		c.Lead()
		for _, host := range []string{"a", "b", "c"} {
			c.s = append(c.s, c.Add(host))
		}
		time.Sleep(10 * time.Millisecond)
		synctest.Wait()
		c.Create("/f", 3, 2)
		c.v = c.Client('a', 1).Open("/f")
		c.v.Reconcile()
		c.v.Allocate(1)
		test(t, c)
	})
}

func (c *scene) whole() bool { return c.Insync(c.v.File, 1, c.s[0].ID, c.s[1].ID, c.s[2].ID) }

func (c *scene) bad(which int, corrupt bool) {
	c.s[which].Report(&metapb.BadReplicas{File: c.v.File, Indices: []uint32{0}, What: "a test", Corrupt: corrupt})
}

// allBad makes all replicas bad, as their servers tell when they attach.
func (c *scene) allBad() {
	k := metatest.Keys(c.v.File, 1)[0]
	for _, s := range c.s {
		s.Stop()
		r := s.Replica(k)
		r.Damaged = true
		s.Put(k, r)
	}
	for _, s := range c.s {
		s.Start()
	}
	time.Sleep(time.Millisecond)
}

// due counts the replicas that a server was told to verify, at its own choice.
func due(s *metatest.Server) (n int) {
	s.Commands(func(c *metapb.Command) bool { n += int(c.GetVerify().GetDue()); return false })
	return n
}

func repairs(s *metatest.Server) int {
	return s.Commands(func(c *metapb.Command) bool { return c.GetMend() != nil })
}

func (c *scene) repaired(t *testing.T) uint64 {
	t.Helper()
	st, err := c.Leader().Status(context.Background(), &metapb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return st.Repaired
}

func TestEachServerVerifiesSoManyReplicasAMinute(t *testing.T) {
	metatest.Long(t)
	for value, want := range map[string]int{"": 20, "0": 0, "1": 10, "30": 300, "1200": 12000} {
		play(t, func(t *testing.T, c *scene) {
			c.Config("mds.wd.verify_chunks", value)
			time.Sleep(10 * time.Minute)
			for _, s := range c.s {
				if n := due(s); n < want-20 || n > want+1 || want < 20 && n > want+1 || want == 20 && n < 19 {
					t.Errorf("verify_chunks=%q: server %d verified %d in ten minutes, want %d", value, s.ID, n, want)
				}
			}
		})
	}
}

func TestASlowServerIsNotAskedForMoreMeanwhile(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.verify_chunks", "10")
		var running, limit atomic.Int32
		slow := func(cmd *metapb.Command) error {
			if cmd.GetVerify() != nil {
				limit.Store(max(limit.Load(), running.Add(1)))
				time.Sleep(50 * time.Second)
				running.Add(-1)
			}
			return nil
		}
		c.s[0].Hook(slow)
		time.Sleep(20 * time.Minute)
		if limit.Load() != 1 {
			t.Errorf("%d verifications at once", limit.Load())
		}
		if n := c.s[0].Commands(func(cmd *metapb.Command) bool { return cmd.GetVerify().GetDue() > 10 }); n > 0 {
			t.Errorf("%d commands ask for more than a minute's", n)
		}
	})
}

func TestABadReplicaIsReplacedFromAGoodOne(t *testing.T) {
	for _, corrupt := range []bool{false, true} {
		play(t, func(t *testing.T, c *scene) {
			before := c.Chunk(c.v.File, 0).Version
			c.bad(0, corrupt)
			c.Within(3*time.Second, "it is dropped", func() bool { return c.Chunk(c.v.File, 0).Version > before })
			c.Within(30*time.Second, "all three in sync", c.whole)
			kept := func(cmd *metapb.Command) bool {
				chunks := append(cmd.GetRemove().GetChunks(), cmd.GetDemote().GetChunks()...)
				return len(chunks) == 1 && chunks[0].Corrupt
			}
			if n := c.s[0].Commands(kept); (n > 0) != corrupt {
				t.Errorf("corrupt %t: %d commands say so", corrupt, n)
			}
			c.Within(3*time.Second, "it counts as repaired", func() bool { return c.repaired(t) == 1 })
			if n := repairs(c.s[0]); n != 0 {
				t.Errorf("%d times mended, though another replica is good", n)
			}
		})
	}
}

func TestReplicasThatAreAllBadAreMended(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for i := range c.s {
			c.s[i].Hook(func(cmd *metapb.Command) error {
				if m := cmd.GetMend(); m != nil && len(m.Others) != 2 {
					t.Errorf("others: %v", m.Others)
				}
				return nil
			})
		}
		c.allBad()
		c.Never(900*time.Millisecond, "a replica leaves", func() bool { return !c.whole() })
		c.Within(time.Minute, "it counts as repaired", func() bool { return c.repaired(t) == 1 })
		if !c.whole() {
			t.Error("not all three are in sync")
		}
	})
}

func TestRepairsThatCannotRunDropNoReplica(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		for i := range c.s {
			c.s[i].Hook(func(cmd *metapb.Command) error {
				if cmd.GetMend() != nil {
					return errors.New("cannot rewrite layer 1")
				}
				return nil
			})
		}
		c.allBad()
		c.Never(9*time.Minute, "a replica leaves", func() bool { return !c.whole() })
		for _, s := range c.s {
			if n := repairs(s); n > 9 { // once a minute
				t.Errorf("server %d was asked %d times", s.ID, n)
			}
		}
		c.s[1].Hook(nil) // now it can
		c.Within(5*time.Minute, "it counts as repaired", func() bool { return c.repaired(t) == 1 })
	})
}

func TestAnUnverifiedReplicaIsClearedBeforeABadOneIsMended(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, s := range c.s {
			s.Crash(sessions.CauseProcessDied, metatest.Keys(c.v.File, 1)...)
		}
		c.s[0].Start()
		time.Sleep(100 * time.Millisecond)
		c.bad(0, true)
		c.Never(10*time.Second, "it is mended while others are away", func() bool { return repairs(c.s[0]) > 0 })
		c.s[1].Start()
		c.s[2].Start()
		c.Within(time.Minute, "all three in sync", c.whole)
		if n := repairs(c.s[0]); n != 0 {
			t.Errorf("%d times mended", n)
		}
	})
}

// A reader's report alone does not drop the last good replica: its server has to verify it.
func TestAReplicaThatMayNotBeDroppedIsVerifiedAtOnce(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.verify_chunks", "0")
		c.s[1].Stop()
		c.s[2].Stop()
		for _, i := range []int{1, 2} {
			if r, err := c.v.Drop(c.s[i].ID); err != nil || len(r.Dropped) != 1 {
				t.Fatal(r, err)
			}
		}
		r, err := c.Leader().Drop(context.Background(), &metapb.DropRequest{Client: c.v.ID, File: c.v.File, Epoch: c.v.Epoch,
			Server: c.s[0].ID, Indices: []uint32{0}, Corrupt: true})
		if err != nil || len(r.Refused) != 1 {
			t.Fatal(r, err)
		}
		asked := func(cmd *metapb.Command) bool {
			v := cmd.GetVerify()
			return v.GetDue() == 0 && len(v.GetChunks()) == 1 && v.Chunks[0].File == c.v.File
		}
		c.Within(3*time.Second, "it is verified", func() bool { return c.s[0].Commands(asked) == 1 })
		c.Never(time.Minute, "it is verified again", func() bool { return c.s[0].Commands(asked) > 1 })
	})
}
