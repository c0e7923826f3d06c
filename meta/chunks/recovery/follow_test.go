package recovery_test

import (
	"errors"
	"testing"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// Metadata from an old copy miss changes: they list members that were dropped since, and the other
// members refuse the version in the chunk table.
func TestTheChunkTableFollowsReplicasThatAreAhead(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		keys := metatest.Keys(c.v.File, chunks)
		for i, s := range c.s {
			s.Stop()
			for _, k := range keys {
				s.Put(k, metatest.Replica{Version: []uint64{7, 7, 3}[i], State: sessions.StateInSync, Epoch: c.v.Epoch})
			}
		}
		for _, s := range c.s {
			s.Start()
		}
		c.Within(5*time.Second, "all have the same version", func() bool {
			for _, k := range keys {
				for _, s := range c.s {
					if version := c.Chunk(k.File, k.Index).Version; version < 7 || s.Replica(k).Version != version {
						return false
					}
				}
			}
			return c.whole(0, 1, 2)
		})
		if n := c.s[2].Commands(func(m *metapb.Command) bool { return m.GetPull() != nil }); n != chunks {
			t.Errorf("%d replicas were rebuilt that were behind, want %d", n, chunks)
		}
	})
}

// A replica never becomes the source at a lower version than it has.
func TestTheChunkTableFollowsUnverifiedReplicas(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		keys := metatest.Keys(c.v.File, chunks)
		for _, s := range c.s {
			s.Stop()
			for _, k := range keys {
				s.Put(k, metatest.Replica{Version: 40, State: sessions.StateInSync, Cause: sessions.CauseMachineDied, Epoch: c.v.Epoch})
			}
			s.Hook(func(m *metapb.Command) error {
				if a := m.GetClearUnverified(); a != nil && a.Chunk.Version < 40 {
					return errors.New("stale version")
				}
				return nil
			})
		}
		for _, s := range c.s {
			s.Start()
		}
		c.Within(5*time.Second, "all in sync again", func() bool { return c.s[0].Replica(keys[0]).Cause == 0 && c.whole(0, 1, 2) })
	})
}
