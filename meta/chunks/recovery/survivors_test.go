package recovery_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func (c *scene) reportsCorrupt(s *metatest.Server) {
	s.Report(&metapb.BadReplicas{File: c.v.File, Indices: []uint32{0}, What: "checksum", Corrupt: true})
}

// hasLatentDamage makes a server find its replica corrupt when it reads it. Repairs fail.
func (c *scene) hasLatentDamage(s *metatest.Server) {
	s.Hook(func(m *metapb.Command) error {
		switch {
		case m.GetExamine() != nil, m.GetVerify() != nil:
			time.Sleep(time.Second)
			c.reportsCorrupt(s)
		case m.GetMend() != nil:
			return errors.New("not yet")
		}
		return nil
	})
}

func TestACorruptReplicaIsKeptWhileTheOthersAreCorruptToo(t *testing.T) {
	for finder, members := range map[string]int{"server": 3, "client": 2} {
		t.Run(finder, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				for _, s := range c.s {
					c.hasLatentDamage(s)
				}
				if finder == "server" {
					c.reportsCorrupt(c.s[0])
				} else if _, err := c.Leader().Drop(context.Background(), &metapb.DropRequest{Client: c.v.ID, File: c.v.File,
					Epoch: c.v.Epoch, Server: c.s[0].ID, Indices: []uint32{0}, Corrupt: true}); err != nil {
					t.Fatal(err)
				}
				c.Never(10*time.Second, "a replica is dropped or removed", func() bool {
					removals := c.s[0].Commands(func(m *metapb.Command) bool { return m.GetRemove() != nil })
					return removals > 0 || len(c.Chunk(c.v.File, 0).Insync) < members
				})
			})
		})
	}
}

func TestACorruptReplicaIsStillRepairedAfterACrash(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		k := fsm.ChunkKey{File: c.v.File}
		for _, s := range c.s[:3] {
			s.Crash(sessions.CauseProcessDied, k)
			r := s.Replica(k)
			r.Damaged = true
			s.Put(k, r)
		}
		for _, s := range c.s[:3] {
			s.Start()
		}
		c.Within(time.Minute, "a repair is ordered", func() bool {
			return slices.ContainsFunc(c.s, func(s *metatest.Server) bool {
				return s.Commands(func(m *metapb.Command) bool { return m.GetMend() != nil }) > 0
			})
		})
	})
}

func (c *scene) failChecks() {
	for _, s := range c.s {
		s.Hook(func(m *metapb.Command) error {
			if m.GetExamine() != nil {
				return errors.New("the replica has changed state")
			}
			return nil
		})
	}
}

func TestACorruptReplicaIsKeptUntilAnotherOneIsVerified(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.failChecks()
		version := c.Chunk(c.v.File, 0).Version
		c.reportsCorrupt(c.s[0])
		c.Never(2*time.Minute, "the replica is dropped", func() bool { return c.Chunk(c.v.File, 0).Version > version })
		c.s[1].Hook(nil)
		c.Within(20*time.Second, "the replica is rebuilt", func() bool { return c.Chunk(c.v.File, 0).Version > version && c.whole(0, 1, 2) })
	})
}

func TestAReplicaWithAnIOErrorIsNotReplacedUntilAnotherOneIsVerified(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.failChecks()
		prepared := func() int { return c.s[0].Commands(func(m *metapb.Command) bool { return m.GetPrepare() != nil }) }
		before := prepared()
		c.s[0].Report(&metapb.BadReplicas{File: c.v.File, Indices: []uint32{0}, What: "input/output error"})
		c.Never(time.Minute, "the replica is replaced", func() bool { return prepared() > before })
		c.s[1].Hook(nil)
		c.Within(20*time.Second, "the replica is rebuilt", func() bool { return prepared() > before && c.whole(0, 1, 2) })
	})
}

func TestACheckDoesNotOutliveTheReplicaThatPassedIt(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		corrupt, intact, unreadable := c.s[0], c.s[1], c.s[2]
		c.hasLatentDamage(corrupt)
		unreadable.Hook(func(m *metapb.Command) error {
			if m.GetExamine() == nil {
				return nil
			}
			time.Sleep(8 * time.Second)
			return errors.New("input/output error")
		})
		version := c.Chunk(c.v.File, 0).Version
		c.reportsCorrupt(corrupt)
		time.Sleep(3 * time.Second)
		intact.Crash(sessions.CauseMachineDied, metatest.Keys(c.v.File, 1)...)
		intact.Start()
		time.Sleep(10 * time.Second)
		if chunk := c.Chunk(c.v.File, 0); chunk.Version != version {
			t.Errorf("a replica was dropped although no other is verified: %+v", chunk)
		}
		unreadable.Hook(nil)
		time.Sleep(10 * time.Second) // the hook returns
	})
}
