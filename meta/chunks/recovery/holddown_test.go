package recovery_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
)

// member tells whether a server has, or gets, a replica of the file.
func (c *scene) member(which int) bool {
	k := c.Chunk(c.v.File, 0)
	return k.Member(c.s[which].ID)
}

// has tells whether the status has a condition.
func has(s *metapb.StatusReply, code string) bool {
	return slices.ContainsFunc(s.Conditions, func(c *metapb.Condition) bool { return c.Code == code })
}

func (c *scene) complain(t *testing.T, which int) {
	t.Helper()
	if _, err := c.v.Complain(c.s[which].ID); err != nil {
		t.Fatal(err)
	}
}

// flaps makes a server fail its clients each time it is taken back, and returns when that was.
func (c *scene) flaps(t *testing.T, which int, during time.Duration) (returns []time.Duration) {
	start := time.Now()
	for c.complain(t, which); time.Since(start) < during; time.Sleep(100 * time.Millisecond) {
		if c.member(which) {
			returns = append(returns, time.Since(start))
			c.complain(t, which)
		}
	}
	return returns
}

// Each time that a server comes back which answers heartbeats, and no client, a writer loses
// seconds: that has to become rare.
func TestAServerThatAnswersNoClientIsTakenBackMoreAndMoreSeldom(t *testing.T) {
	metatest.Long(t)
	play(t, func(t *testing.T, c *scene) {
		returns := c.flaps(t, 2, 2*time.Hour)
		if len(returns) < 3 || len(returns) > 7 {
			t.Errorf("it was taken back %d times in two hours: %v", len(returns), returns)
		}
		for i := 2; i < len(returns)-1; i++ {
			if a, b := returns[i]-returns[i-1], returns[i+1]-returns[i]; b < min(a*3/2, time.Hour) {
				t.Errorf("it was taken back after %v, and then after %v", a, b)
			}
		}
		if st := c.status(t); !has(st, "chunk-server-unanswering") || !st.Servers[2].Failing {
			t.Errorf("nothing is said of it: %v, %v", st.Conditions, st.Servers[2])
		}
		c.Within(2*time.Hour, "it is taken back for good", func() bool { return c.whole(0, 1, 2) })
		time.Sleep(4 * time.Hour)
		if st := c.status(t); has(st, "chunk-server-unanswering") || st.Servers[2].Failing {
			t.Errorf("it has behaved, and is not forgiven: %v", st.Conditions)
		}
		if again := c.flaps(t, 2, time.Minute); len(again) == 0 || again[0] > 15*time.Second {
			t.Errorf("long after it has behaved it is not taken back soon: %v", again)
		}
	})
}

// A server that is held down is used all the same if there is no other.
func TestAServerThatIsHeldDownServesWhereNoOtherCan(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		c.flaps(t, 2, 10*time.Minute)
		c.s[1].Stop()
		c.drop(t, 1)
		c.Within(5*time.Second, "two replicas, so that writes go on", func() bool { return c.whole(0, 2) })
		if _, err := c.v.TryAllocate(chunks + 1); err != nil {
			t.Errorf("new chunks: %v", err)
		}
	})
}

// straggles reports a server with some load as slow, and returns whether it was dropped.
func (c *scene) straggles(t *testing.T, which int, load *metapb.Activity) bool {
	t.Helper()
	c.s[which].SetActivity(load)
	time.Sleep(2 * time.Second) // for a heartbeat
	_, err := c.Leader().Drop(t.Context(), &metapb.DropRequest{Client: c.v.ID, File: c.v.File, Epoch: c.v.Epoch,
		Server: c.s[which].ID, Indices: []uint32{0}, Reason: metapb.ReasonSlow})
	if err != nil {
		t.Fatal(err)
	}
	return !c.member(which)
}

func TestAStragglerIsExcludedUnlessItIsBusyOrNeeded(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, load := range []*metapb.Activity{
			nil, {Io: &metapb.IO{Writes: 150}}, {Io: &metapb.IO{ReadBytes: 100 << 20}},
			{Disk: &metapb.DiskLoad{Queue: 64, WriteUs: 400_000}}, {Disk: &metapb.DiskLoad{WriteBytes: 100 << 20}},
		} {
			if c.straggles(t, 2, load) || has(c.status(t), "chunk-server-unanswering") {
				t.Fatalf("a server with the load %v was excluded", load)
			}
		}
		dying := &metapb.Activity{Disk: &metapb.DiskLoad{Busy: 1, Queue: 8, WriteUs: 4_000_000, WriteBytes: 8 << 10}}
		if !c.straggles(t, 2, dying) || c.straggles(t, 1, dying) {
			t.Fatal("the members are", c.Chunk(c.v.File, 0).Insync)
		}
		time.Sleep(time.Minute)
		if st := c.status(t); c.member(2) || !has(st, "chunk-server-unanswering") {
			t.Errorf("after a minute, it is a member: %v; conditions: %v", c.member(2), st.Conditions)
		}
	})
}

func TestAServerIsUsedAgainOnceItsClientReachesIt(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		regain := func() bool {
			time.Sleep(time.Second)
			if _, err := c.Leader().Renew(t.Context(), &metapb.RenewRequest{Client: c.v.ID, Regained: []uint32{c.s[2].ID}}); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			return c.whole(0, 1, 2)
		}
		c.flaps(t, 2, time.Minute)
		ends := 0
		for ; ends < 10 && regain(); ends++ {
			c.complain(t, 2)
		}
		if ends != 4 {
			t.Errorf("a path that keeps failing has ended %d hold-downs", ends)
		}
	})
}

func TestAServerThatIsRestartedIsTriedAtOnce(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.flaps(t, 2, 10*time.Minute)
		c.s[2].Stop()
		c.s[2].Start()
		c.Within(3*time.Second, "it is rebuilt", func() bool { return c.whole(0, 1, 2) })
	})
}

// The replicas of a server that is held down are copied to others after the same time as if it were
// down, and not before.
func TestWhatAServerHadThatIsHeldDownIsCopiedElsewhere(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(1)
		c.flaps(t, 2, 4*time.Minute)
		if !c.whole(0, 1) {
			t.Error("another has got the replicas")
		}
		c.flaps(t, 2, 3*time.Minute)
		c.Within(time.Second, "another has the replicas", func() bool { return c.whole(0, 1, 3) })
	})
}

// A client with a bad network complains of all servers. The leader does not hold these down, and
// names the client in the cluster's health.
func TestAClientThatReachesNobodyIsNotBelieved(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.complain(t, 2)
		c.complain(t, 1)
		c.Within(3*time.Second, "both are taken back", func() bool { return c.whole(0, 1, 2) })
		if st := c.status(t); !has(st, "client-unreachable") {
			t.Errorf("nothing is said of it: %v", st.Conditions)
		}
		b, err := c.Leader().Create(context.Background(), &metapb.CreateRequest{Path: "/g", Size: 1 << 30})
		if err != nil {
			t.Fatal(err)
		}
		other := c.Client('b', 1).Open("/g")
		other.Reconcile()
		other.Allocate(1)
		if k := c.Chunk(b.Id, 0); len(k.Insync) != 3 {
			t.Errorf("another volume gets %v", k.Insync)
		}
	})
}

// The network may lose commands to a server and not its heartbeats. Each new chunk would wait for
// its answer.
func TestNewChunksDoNotWaitAgainAndAgainForAServerThatTakesNoCommands(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Hook(func(m *metapb.Command) error {
			for range 8 * len(m.GetPrepare().GetChunks()) {
				time.Sleep(time.Second)
				c.s[2].Report(&metapb.BadReplicas{}) // it is heard of all the time
			}
			return nil
		})
		slow := 0
		for i := range 11 {
			start := time.Now()
			if _, err := c.v.TryAllocate(chunks + 1 + i); err != nil {
				t.Fatal(err)
			}
			if time.Since(start) > time.Second {
				slow++
			}
			time.Sleep(3 * time.Second)
		}
		if slow == 0 || slow > 2 {
			t.Errorf("%d of 11 allocations have waited", slow)
		}
	})
}

// Servers that are down one after the other, as in an upgrade, are not at fault, and are taken back
// at once.
func TestServersThatWereAwayAreTakenBackAtOnce(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		for _, which := range []int{1, 2} {
			c.complain(t, which) // its connections have broken, and the leader has not noticed yet
			c.s[which].Stop()
			time.Sleep(time.Second)
			c.s[which].Start()
			c.Within(3*time.Second, "it is rebuilt", func() bool { return c.whole(0, 1, 2) })
		}
		for _, which := range []int{1, 2} {
			c.s[which].Hang() // its host is cut off
			time.Sleep(3 * time.Second)
			c.complain(t, which)
			c.s[which].Start()
			c.Within(3*time.Second, "it is rebuilt", func() bool { return c.whole(0, 1, 2) })
		}
		if st := c.status(t); has(st, "client-unreachable") || has(st, "chunk-server-unanswering") {
			t.Errorf("%v", st.Conditions)
		}
	})
}

func TestAServerKeepsIdleChunksUnlessItStaysUpAndUnreachable(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		dropped := func(needed uint32) int {
			r, err := c.Leader().Drop(t.Context(), &metapb.DropRequest{Client: c.v.ID, File: c.v.File, Epoch: c.v.Epoch,
				Server: c.s[2].ID, All: true, Needed: []uint32{needed}, Reason: metapb.ReasonUnanswered})
			if err != nil {
				t.Fatal(err)
			}
			return len(r.Dropped)
		}
		if n := dropped(0); n != 1 {
			t.Errorf("the first complaint dropped %d replicas", n)
		}
		time.Sleep(5 * time.Second)
		if n := dropped(1); n != chunks-1 {
			t.Errorf("a later complaint dropped %d replicas", n)
		}
	})
}

// A straggler was compared with its peers, so the client's network does not explain its delays.
func TestAStragglerStaysExcludedWhateverItsClientsPathsDo(t *testing.T) {
	for name, later := range map[string]func(*testing.T, *scene){
		"the client complains of another host": func(t *testing.T, c *scene) { c.complain(t, 3) },
		"the client reconnects to it": func(t *testing.T, c *scene) {
			if _, err := c.Leader().Renew(t.Context(), &metapb.RenewRequest{Client: c.v.ID, Regained: c.ids(2)}); err != nil {
				t.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.Config("mds.wd.rebalance", "0")
				c.add(1)
				if !c.straggles(t, 2, &metapb.Activity{Io: &metapb.IO{Writes: 1}}) {
					t.Fatal("the straggler was not dropped")
				}
				later(t, c)
				c.Never(time.Minute, "the straggler is used again", func() bool { return c.member(2) })
			})
		})
	}
}

// A holder that has not tried that server yet would drop the moved replica.
func TestRebalancingAvoidsAServerThatLatelyFailedItsClients(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.rebalance", "0")
		c.add(1)
		c.complain(t, 3)
		time.Sleep(time.Minute) // beyond the hold-down
		c.Config("mds.wd.rebalance", "1")
		c.Never(5*time.Minute, "a replica moves there", func() bool { return c.pullCount(3) > 0 })
		c.Within(10*time.Minute, "the complaint is forgotten", func() bool { return c.pullCount(3) > 0 })
	})
}
