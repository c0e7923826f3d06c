package recovery_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// restored has metadata that miss changes: the last server has missed writes since, and the first
// may have. None of the servers runs.
func restored(t *testing.T, test func(t *testing.T, c *scene)) {
	play(t, func(t *testing.T, c *scene) {
		for i, s := range c.s {
			s.Stop()
			for _, k := range metatest.Keys(c.v.File, chunks) {
				s.Put(k, metatest.Replica{Version: []uint64{2, 3, 1}[i], State: sessions.StateInSync, Epoch: c.v.Epoch})
			}
		}
		c.Recovered.Store(true)
		c.Lead()
		test(t, c)
	})
}

// Without the verification the first replica to attach would become the volume, and the others,
// which have everything, would be dropped for not answering.
func TestRecoveredMetadataWaitForAllChunkServers(t *testing.T) {
	restored(t, func(t *testing.T, c *scene) {
		c.s[2].Start()
		c.s[0].Start()
		if _, err := c.v.Drop(c.s[1].ID); err == nil {
			t.Error("who had the volume open has a replica dropped")
		}
		refused := func() bool {
			_, err := c.Client('b', 1).TryOpen("/f")
			return err != nil && strings.Contains(err.Error(), fmt.Sprintf("rm-cs -f: %d: try again shortly", c.s[1].ID))
		}
		c.Within(10*time.Second, "only one server is missed", refused)
		c.Never(effort.Watch(t, time.Hour), "the volume can be opened", func() bool { return !refused() })
		c.s[1].Start()
		c.Within(5*time.Second, "the volume is what the last server has", func() bool { return !c.Leader().Verifying() && c.whole(1) })
		c.Client('a', 2).Open("/f").Reconcile()
		c.Within(time.Minute, "the others are rebuilt", func() bool { return c.whole(0, 1, 2) })
	})
}

func TestRecoveredMetadataDoNotWaitForServersThatWereRemoved(t *testing.T) {
	restored(t, func(t *testing.T, c *scene) {
		c.s[2].Hook(func(m *metapb.Command) error { // or its stale replicas may be rebuilt before the check
			if m.GetPrepare() != nil {
				return errors.New("no rebuild")
			}
			return nil
		})
		c.s[2].Start()
		c.s[0].Start()
		time.Sleep(10 * time.Second)
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 1)
		c.Within(5*time.Second, "only the newer of the remaining replicas is in sync", func() bool { return !c.Leader().Verifying() && c.whole(0) })
		c.Client('a', 2).Open("/f")
	})
}

// A holder goes on with the map that it knows, and may bump a replica just after its server has
// reported.
func TestRecoveredMetadataHearNobodyWhileALeaseMayBeLive(t *testing.T) {
	restored(t, func(t *testing.T, c *scene) {
		for _, s := range c.s {
			s.Start()
		}
		c.Never(leader.LeaseTime-time.Millisecond, "a server is heard", func() bool { return c.Chunk(c.v.File, 0).Version > 1 || !c.Leader().Verifying() })
		c.Within(10*time.Second, "all are", func() bool { return !c.Leader().Verifying() && c.Chunk(c.v.File, 0).Version >= 3 })
	})
}

// Until then servers that are up have not reported either. If one were dropped by force, it would
// be gone for good, with all data that only it has.
func TestNobodyIsTakenForLostWhomRecoveredMetadataDoNotHearYet(t *testing.T) {
	restored(t, func(t *testing.T, c *scene) {
		for _, s := range c.s {
			s.Start()
		}
		for ; c.Leader().Verifying(); time.Sleep(50 * time.Millisecond) {
			if _, err := c.Client('b', 1).TryOpen("/f"); err == nil || strings.Contains(err.Error(), "rm-cs") {
				t.Fatalf("who opens the volume is told: %v", err)
			}
			if _, err := c.remove(metapb.RemoveServersRequest_FORCE, 1); err == nil && c.dropped(t, 1) {
				t.Fatal("a server that is up was dropped")
			}
		}
	})
}

// Servers have replicas of chunks that were created in the lost changes: the data there are kept.
func TestRecoveredMetadataFindChunksThatTheyLack(t *testing.T) {
	restored(t, func(t *testing.T, c *scene) {
		used, empty := fsm.ChunkKey{File: c.v.File, Index: chunks}, fsm.ChunkKey{File: c.v.File, Index: chunks + 1}
		for i, s := range c.s {
			s.Put(used, metatest.Replica{Version: 1, State: sessions.StateInSync, Epoch: 1, Unused: i == 2}) // made in vain
			s.Put(empty, metatest.Replica{Version: 1, State: sessions.StateInSync, Epoch: 1, Unused: true})
			s.Put(fsm.ChunkKey{File: c.v.File, Index: 1 << 31}, metatest.Replica{Version: 1, State: sessions.StateInSync, Epoch: 1}) // no volume is so large
			s.Start()
		}
		c.Within(20*time.Second, "the metadata are verified", func() bool { return !c.Leader().Verifying() })
		_ = c.Leader().View(func(v *fsm.View) error {
			if v.Chunk(empty, &fsm.Chunk{}) {
				t.Error("the chunk that nobody has written is there")
			}
			return nil
		})
		c.Client('a', 2).Open("/f").Reconcile()
		c.Within(time.Minute, "all have the chunk that was written", func() bool { return len(c.Chunk(used.File, used.Index).Insync) == 3 })
		for i, s := range c.s {
			pulled := s.Commands(func(m *metapb.Command) bool { return m.GetPull().GetChunk().GetIndex() == used.Index })
			if want := i / 2; pulled != want {
				t.Errorf("server %d took the chunk from others %d times, want %d", s.ID, pulled, want)
			}
		}
	})
}

// Newer metadata may list a replica that was allocated ahead of the writes as a member.
func TestRecoveredMetadataSparesEmptyReplicasUntilTheirChunkGetsOthers(t *testing.T) {
	restored(t, func(t *testing.T, c *scene) {
		empty := fsm.ChunkKey{File: c.v.File, Index: chunks}
		for _, s := range c.s {
			s.Put(empty, metatest.Replica{Version: 1, State: sessions.StateInSync, Epoch: 1, Unused: true})
			s.Start()
		}
		c.Within(20*time.Second, "the metadata is verified", func() bool { return !c.Leader().Verifying() })
		c.Recovered.Store(false)
		c.Lead()
		c.Never(30*time.Second, "the replica is stale", func() bool { return c.s[0].Replica(empty).State != sessions.StateInSync })
		v := c.Client('a', 2).Open("/f")
		v.Reconcile()
		v.Allocate(chunks + 1)
		for _, s := range c.s {
			c.Within(10*time.Second, "the replica is replaced", func() bool {
				return s.Commands(func(m *metapb.Command) bool {
					return slices.ContainsFunc(m.GetDemote().GetChunks(), func(at *metapb.ChunkAt) bool { return at.Index == empty.Index })
				}) > 0
			})
		}
	})
}

// A client opened the volume, or a snapshot was taken, in the lost changes. Only the chunk servers
// know which layer was written to, and that writes may be in flight.
func TestRecoveredMetadataHearOfUsesThatTheyLack(t *testing.T) {
	for _, later := range []sessions.Heard{{}, {Epoch: 1}, {Layer: 1}} {
		play(t, func(t *testing.T, c *scene) {
			layer := uint32(1)
			for _, s := range c.s {
				s.Stop()
				for _, k := range metatest.Keys(c.v.File, chunks) {
					r := s.Replica(k)
					r.Epoch, r.Layer = c.v.Epoch+later.Epoch, layer+later.Layer
					s.Put(k, r)
				}
				later = sessions.Heard{} // the report of one server is enough
			}
			reported := c.s[0].Replica(metatest.Keys(c.v.File, 1)[0])
			c.Recovered.Store(true)
			c.Lead()
			for _, s := range c.s {
				s.Start()
			}
			c.Within(20*time.Second, "the metadata are verified", func() bool { return !c.Leader().Verifying() })
			goesOn := reported.Epoch == c.v.Epoch && reported.Layer == layer
			if mine, err := c.v.Renew(); err != nil || mine != goesOn {
				t.Errorf("with %+v on a server the holder goes on: %t, %v", reported, mine, err)
			}
			_ = c.Leader().View(func(v *fsm.View) error {
				f, err := v.File(c.v.File)
				if err != nil || f.Reconciled() != goesOn || !goesOn && f.Node.Layers[len(f.Node.Layers)-1] < reported.Layer {
					t.Errorf("with %+v on a server the file is %v, %v", reported, f.Node, err)
				}
				return nil
			})
		})
	}
}

// All servers that had the volume when the metadata were copied have been replaced since, and have
// only old replicas.
func TestRecoveredMetadataFindReplicasThatHaveMoved(t *testing.T) {
	restored(t, func(t *testing.T, c *scene) {
		c.add(2)
		for _, s := range c.s[3:] {
			s.Stop()
			for _, k := range metatest.Keys(c.v.File, chunks) {
				s.Put(k, metatest.Replica{Version: 9, State: sessions.StateInSync, Epoch: c.v.Epoch})
			}
		}
		for _, s := range c.s[:4] {
			s.Start()
		}
		c.Never(time.Minute, "the metadata are verified without the last server", func() bool { return !c.Leader().Verifying() })
		c.s[4].Start()
		c.Within(5*time.Second, "the volume is where it was last", func() bool { return !c.Leader().Verifying() && c.whole(3, 4) })
		for _, s := range c.s[:3] {
			for _, k := range metatest.Keys(c.v.File, chunks) {
				if r := s.Replica(k); r.State == sessions.StateInSync {
					t.Errorf("server %d takes what it has of %v for good: %+v", s.ID, k, r)
				}
			}
		}
	})
}
