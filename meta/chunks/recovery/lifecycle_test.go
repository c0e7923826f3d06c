package recovery_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

func (c *scene) remove(action metapb.RemoveServersRequest_Action, which ...int) (*metapb.RemoveServersReply, error) {
	return c.Leader().RemoveServers(context.Background(), &metapb.RemoveServersRequest{Ids: c.ids(which...), Action: action})
}

// Otherwise a server that is up would be dropped for good, with all data that only it has.
func TestANewLeaderDropsNobodyBeforeItKnowsWhoIsUp(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[0].Stop()
		c.Lead()
		for _, which := range []int{0, 1} {
			if _, err := c.remove(metapb.RemoveServersRequest_FORCE, which); status.Code(err) != codes.Unavailable {
				t.Errorf("server %d: %v", which, err)
			}
		}
		time.Sleep(5 * time.Second)
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1)
		if !c.dropped(t, 0) || c.dropped(t, 1) {
			t.Error("want the first dropped, and the second, which is up, releasing")
		}
	})
}

// A leader that has ended before it answered may have dropped some of the servers. The
// administrator repeats the request for all of them, and the next leader drops the rest.
func TestServersThatAreDroppedAlreadyKeepNoOthersFromBeingDropped(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[0].Stop()
		c.s[1].Stop()
		time.Sleep(10 * time.Second)
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0)
		r := c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1)
		if !c.dropped(t, 0) || !c.dropped(t, 1) || len(r.Servers) != 2 || r.Servers[0].State != metapb.Server_DROPPED {
			t.Errorf("%v", r)
		}
	})
}

// lostWith returns how many chunks the removal of a server would lose.
func (c *scene) lostWith(t *testing.T, which int) uint64 {
	t.Helper()
	return c.mustRemove(t, metapb.RemoveServersRequest_CHECK, which).Servers[0].Lost
}

func TestDroppedServersDoNotHideThatAReplicaIsTheLast(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, s := range c.s {
			s.Stop()
		}
		time.Sleep(10 * time.Second)
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1)
		if lost := c.lostWith(t, 2); lost != chunks {
			t.Errorf("the last server would lose %d chunks, want %d", lost, chunks)
		}
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 2)
		if status := c.status(t).String(); strings.Contains(status, "--lose-data") {
			t.Errorf("without any server, the status advises to drop one: %s", status)
		}
	})
}

func TestDroppingTheLastOutdatedReplicasCountsAsALoss(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.leave(t, 2)
		if lost := c.lostWith(t, 2); lost != 0 {
			t.Errorf("beside two members, a former one would lose %d chunks", lost)
		}
		c.s[0].Stop()
		c.s[1].Stop()
		time.Sleep(10 * time.Second)
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1)
		if lost := c.lostWith(t, 2); lost != chunks {
			t.Errorf("the former member would lose %d chunks, want %d", lost, chunks)
		}
	})
}

func (c *scene) mustRemove(t *testing.T, action metapb.RemoveServersRequest_Action, which ...int) *metapb.RemoveServersReply {
	t.Helper()
	r, err := c.remove(action, which...)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (c *scene) status(t *testing.T) *metapb.StatusReply {
	t.Helper()
	r, err := c.Leader().Status(context.Background(), &metapb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func (c *scene) server(t *testing.T, which int) *metapb.Server {
	t.Helper()
	for _, s := range c.status(t).Servers {
		if s.Id == c.s[which].ID {
			return s
		}
	}
	t.Fatalf("server %d is not known", which)
	return nil
}

func (c *scene) dropped(t *testing.T, which int) bool {
	t.Helper()
	return c.server(t, which).State == metapb.Server_DROPPED
}

func (c *scene) set(t *testing.T, a *metapb.Attributes) {
	t.Helper()
	if _, err := c.Leader().SetAttributes(context.Background(), &metapb.SetAttributesRequest{Path: "/f", Attributes: a}); err != nil {
		t.Fatal(err)
	}
}

// watched runs a test in which redundancy never falls.
func (c *scene) watched(t *testing.T, n, norm int, test func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	over := make(chan struct{})
	go func() {
		defer close(over)
		for ; ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
			for _, k := range metatest.Keys(c.v.File, n) {
				if r := c.Chunk(k.File, k.Index); len(r.Insync) < norm {
					t.Errorf("chunk %v has %v in sync", k, r.Insync)
				}
			}
		}
	}()
	defer func() { // also when the test ends in the middle
		cancel()
		<-over
	}()
	test()
}

func TestAReleasedServerIsEmptiedThenDropped(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(2)
		for _, target := range c.s[3:] { // or the server could be empty before it is seen releasing
			target.Hook(func(m *metapb.Command) error {
				if m.GetPull() != nil {
					time.Sleep(10 * time.Millisecond)
				}
				return nil
			})
		}
		c.watched(t, chunks, 3, func() {
			r := c.mustRemove(t, metapb.RemoveServersRequest_RELEASE, 0)
			if s := r.Servers[0]; s.Replicas != chunks || s.Degraded != chunks || s.Lost != 0 || s.State != metapb.Server_ACTIVE {
				t.Errorf("removal %v", s)
			}
			if s := c.server(t, 0); !s.Releasing || s.Members == 0 {
				t.Errorf("releasing: %v", s)
			}
			c.Within(10*time.Second, "dropped", func() bool { return c.dropped(t, 0) })
		})
		for _, k := range metatest.Keys(c.v.File, chunks) {
			if r := c.Chunk(k.File, k.Index); len(r.Insync) != 3 || r.Member(c.s[0].ID) {
				t.Errorf("%v: %+v", k, r)
			}
		}
		c.Within(10*time.Second, "refused", func() bool { return strings.Contains(c.s[0].Refused(), "removed from the cluster") })
		if _, err := c.remove(metapb.RemoveServersRequest_CANCEL, 0); status.Code(err) != codes.FailedPrecondition {
			t.Errorf("cancelled after it was dropped: %v", err)
		}
	})
}

func TestAServerThatIsReleasedGetsNothingNew(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(1)
		c.s[3].Hook(func(m *metapb.Command) error {
			if m.GetPull() != nil {
				time.Sleep(time.Minute)
			}
			return nil
		})
		c.mustRemove(t, metapb.RemoveServersRequest_RELEASE, 1)
		for _, ch := range c.v.Allocate(2 * chunks)[chunks:] {
			if slices.Contains(ch.Insync, c.s[1].ID) {
				t.Errorf("chunk %d is made on it: %v", ch.Index, ch.Insync)
			}
		}
	})
}

// Its replicas may be needed if another server fails, and an administrator who learns that it was
// dropped deletes its folder.
func TestAReleasedServerThatGoesAwayIsNotDroppedBeforeThereAreOtherReplicas(t *testing.T) {
	metatest.Long(t)
	play(t, func(t *testing.T, c *scene) {
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0) // no other server has a failure domain of its own yet
		c.s[0].Stop()
		c.Never(20*time.Minute, "it is dropped", func() bool { return c.dropped(t, 0) })
		c.add(1)
		c.Within(time.Minute, "its replicas are made elsewhere, and it is dropped", func() bool { return c.whole(1, 2, 3) && c.dropped(t, 0) })
	})
}

func TestAReleaseCanBeCancelled(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(1)
		c.s[3].Hook(func(m *metapb.Command) error {
			if m.GetPull() != nil {
				time.Sleep(20 * time.Second)
			}
			return nil
		})
		c.mustRemove(t, metapb.RemoveServersRequest_RELEASE, 0)
		time.Sleep(5 * time.Second)
		c.mustRemove(t, metapb.RemoveServersRequest_CANCEL, 0)
		c.Never(2*time.Minute, "it is dropped", func() bool { return c.dropped(t, 0) })
		if s := c.server(t, 0); s.Releasing {
			t.Errorf("it is still releasing: %v", s)
		}
		for _, k := range metatest.Keys(c.v.File, chunks) {
			if r := c.Chunk(k.File, k.Index); len(r.Insync) != 3 {
				t.Errorf("%v: %+v", k, r)
			}
		}
	})
}

func TestANewLeaderGoesOnWithAnEvacuation(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(2)
		var fast atomic.Bool
		for _, s := range c.s[3:] {
			s.Hook(func(m *metapb.Command) error {
				if m.GetPull() != nil && !fast.Load() {
					time.Sleep(3 * time.Second)
				}
				return nil
			})
		}
		c.watched(t, chunks, 3, func() {
			c.mustRemove(t, metapb.RemoveServersRequest_RELEASE, 0)
			time.Sleep(time.Second)
			c.Lead()
			fast.Store(true)
			c.Within(30*time.Second, "dropped", func() bool { return c.dropped(t, 0) })
		})
	})
}

func TestAServerThatDiesWhileItIsReleasedIsDroppedAfterTheGrace(t *testing.T) {
	metatest.Long(t)
	play(t, func(t *testing.T, c *scene) {
		c.add(1)
		c.s[0].Hook(func(m *metapb.Command) error { return nil })
		c.mustRemove(t, metapb.RemoveServersRequest_RELEASE, 0)
		c.s[0].Stop()
		c.Within(7*time.Minute, "dropped", func() bool { return c.dropped(t, 0) && c.whole(1, 2, 3) })
	})
}

func TestARemovalThatLeavesTooFewServersIsRefused(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		_, err := c.remove(metapb.RemoveServersRequest_RELEASE, 0)
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "/f needs 3 replicas, one per host, but only 2") {
			t.Fatalf("%v", err)
		}
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0) // it is up: released all the same
		c.Never(time.Minute, "it goes without a place for what it has", func() bool { return c.dropped(t, 0) || !c.whole(0, 1, 2) })
		c.add(1)
		c.Within(20*time.Second, "dropped when there is a place", func() bool { return c.dropped(t, 0) && c.whole(1, 2, 3) })
	})
}

// Its release would wait for ever, and say nothing.
func TestAServerThatWasNeverStartedIsNoPlaceForWhatIsToMove(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		if _, err := c.Leader().CreateServer(context.Background(), &metapb.CreateServerRequest{Host: "new"}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second) // after an election all servers get some time to come
		_, err := c.remove(metapb.RemoveServersRequest_RELEASE, 0)
		if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "only 2 could be placed") {
			t.Errorf("%v", err)
		}
		c.add(1)
		time.Sleep(3 * time.Second) // it says what is free
		c.mustRemove(t, metapb.RemoveServersRequest_RELEASE, 0)
	})
}

func TestARemovalThatLeavesTooLittleRoomIsRefused(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(1)
		for _, s := range c.s[1:] {
			s.SetFree(0)
		}
		time.Sleep(3 * time.Second)
		if _, err := c.remove(metapb.RemoveServersRequest_RELEASE, 0); status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "free") {
			t.Errorf("%v", err)
		}
	})
}

func TestANewLeaderRefusesNoRemovalBeforeItKnowsWhatIsFree(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(1)
		c.s[3].Stop()
		c.s[2].Stop()
		c.s[1].Stop()
		c.Lead()
		time.Sleep(time.Second)
		if _, err := c.remove(metapb.RemoveServersRequest_RELEASE, 0); status.Code(err) != codes.Unavailable {
			t.Errorf("%v", err)
		}
		for _, s := range c.s[1:] {
			s.Start()
		}
		time.Sleep(time.Second)
		c.mustRemove(t, metapb.RemoveServersRequest_RELEASE, 0)
	})
}

func TestADeadServerIsDroppedAtOnceByForce(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(1)
		c.s[0].Stop()
		time.Sleep(10 * time.Second)
		r := c.mustRemove(t, metapb.RemoveServersRequest_CHECK, 0)
		if s := r.Servers[0]; s.State != metapb.Server_INACTIVE || s.Degraded != chunks || s.Lost != 0 {
			t.Errorf("check says %v", s)
		}
		c.Never(time.Minute, "the check does something", func() bool { return c.dropped(t, 0) || !c.whole(0, 1, 2) })
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0)
		c.Within(20*time.Second, "its replicas are made elsewhere", func() bool { return c.whole(1, 2, 3) })
		c.s[0].Start()
		c.Within(10*time.Second, "it is refused", func() bool { return strings.Contains(c.s[0].Refused(), "removed from the cluster") })
		c.Never(effort.Watch(t, 15*time.Minute), "it counts again", func() bool { return !c.whole(1, 2, 3) })
	})
}

// No client has written since the servers went down, so the metadata still count their replicas as
// in sync.
func TestChunksOfServersThatAreDownAreNotCalledHealthy(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for down, want := range []struct{ degraded, unwritable, lost uint64 }{{}, {chunks, 0, 0}, {chunks, chunks, 0}, {chunks, chunks, chunks}} {
			if down > 0 {
				c.s[down-1].Stop()
				time.Sleep(10 * time.Second)
			}
			st := c.status(t)
			if st.Healthy != chunks-want.degraded || st.Degraded != want.degraded || st.Unwritable != want.unwritable || st.Lost != want.lost {
				t.Errorf("%d of 3 down: %d chunks healthy, %d degraded, %d unwritable, %d lost; want %v", down, st.Healthy, st.Degraded, st.Unwritable, st.Lost, want)
			}
			f, err := c.Leader().Lookup(context.Background(), &metapb.LookupRequest{Id: c.v.File})
			if err != nil || f.DegradedChunks != want.degraded || f.UnwritableChunks != want.unwritable || f.LostChunks != want.lost {
				t.Errorf("%d of 3 down: the volume has %v, %v; want %v", down, f, err, want)
			}
		}
	})
}

// R4lastgood: data that only the dropped server had are lost. No other server's old replica
// silently replaces them: reading them fails.
func TestWhatOnlyADroppedServerHadIsLost(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		c.s[1].Stop()
		c.s[2].Stop()
		c.drop(t, 1)
		c.drop(t, 2)
		c.s[0].Stop()
		time.Sleep(10 * time.Second)
		if r := c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0); r.Servers[0].Lost != chunks {
			t.Errorf("it is said that %d chunks are lost, want %d", r.Servers[0].Lost, chunks)
		}
		c.Never(10*time.Minute, "another takes the place", func() bool { return !c.whole(0) })
		if st := c.status(t); st.Lost != chunks {
			t.Errorf("status says %d chunks are lost, want %d", st.Lost, chunks)
		}
		c.s[1].Start()
		c.s[2].Start()
		c.Within(time.Minute, "new replicas take the place", func() bool { return c.whole(1, 2) })
		for _, k := range metatest.Keys(c.v.File, chunks) {
			if !c.s[1].Replica(k).Lost && !c.s[2].Replica(k).Lost {
				t.Errorf("%v is what an old replica has", k)
			}
		}
		c.Within(2*time.Second, "status, which counts once a second, has lost blocks in place of lost chunks", func() bool {
			st := c.status(t)
			return st.Lost == 0 && st.LostBlocks > 0
		})
	})
}

// A dropped server's replicas go only when another in-sync one is up (R4lastgood).
func TestADroppedServersReplicasStayUntilAnotherIsUp(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, s := range c.s {
			s.Stop()
		}
		time.Sleep(10 * time.Second)
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0)
		c.Never(time.Minute, "members change while all are down", func() bool { return !c.whole(0, 1, 2) })
		c.s[1].Start()
		c.s[2].Start()
		c.Within(20*time.Second, "it has left", func() bool { return c.whole(1, 2) })
	})
}

func TestSurplusReplicasAreTrimmed(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.watched(t, chunks, 2, func() {
			c.set(t, &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1})
			c.Within(10*time.Second, "two in sync, the third removed", func() bool {
				held := 0
				for _, s := range c.s {
					held += s.Held()
				}
				for _, k := range metatest.Keys(c.v.File, chunks) {
					if len(c.Chunk(k.File, k.Index).Insync) != 2 {
						return false
					}
				}
				return held == 2*chunks
			})
		})
	})
}

// A superfluous replica is removed only if the others that are up and sound are as many as the
// norm.
func TestNothingIsTrimmedForAReplicaThatIsDown(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		time.Sleep(10 * time.Second)
		c.set(t, &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1})
		c.Never(2*time.Minute, "one of the two that are up goes", func() bool { r := c.Chunk(c.v.File, 0); return len(r.Insync) < 3 })
	})
}

func TestADisasterIsShown(t *testing.T) {
	metatest.Long(t)
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.max_offline_cs", "1")
		c.add(2)
		c.s[1].Stop()
		c.s[2].Stop()
		c.Within(6*time.Minute, "recovery is said to be stopped", func() bool { return c.status(t).Recovery.Stopped })
		c.s[2].Start()
		c.Within(10*time.Second, "it goes on", func() bool { return !c.status(t).Recovery.Stopped })
	})
}

func TestProgressIsTold(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.recovery_streams", "1")
		c.s[2].Stop()
		c.drop(t, 2)
		c.s[2].Hook(func(m *metapb.Command) error {
			if m.GetPull() != nil {
				time.Sleep(2 * time.Second)
			}
			return nil
		})
		c.s[2].Start()
		time.Sleep(5 * time.Second)
		synctest.Wait()
		if r := c.status(t).Recovery; r.Queued != chunks-2 || r.Rebuilding == 0 || r.EtaSeconds == 0 || r.EtaSeconds > 30 || r.Rebuilt != 2 {
			t.Errorf("after two of %d: %v", chunks, r)
		}
		c.Within(20*time.Second, "rebuilt", func() bool { return c.whole(0, 1, 2) })
		if r := c.status(t).Recovery; r.Queued != 0 || r.Rebuilt != chunks || r.EtaSeconds != 0 {
			t.Errorf("at the end: %v", r)
		}
	})
}
