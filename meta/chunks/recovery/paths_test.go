package recovery_test

import (
	"strings"
	"testing"
	"time"

	"pstorage/meta/metapb"
)

// report renews the lease each second for some time, and names servers as unreachable since the
// first such report.
func (c *scene) report(t *testing.T, during time.Duration, which ...int) {
	t.Helper()
	if c.cut.IsZero() {
		c.cut = time.Now()
	}
	for end := time.Now().Add(during); time.Now().Before(end); time.Sleep(time.Second) {
		var paths []*metapb.BrokenPath
		for _, i := range which {
			paths = append(paths, &metapb.BrokenPath{Server: c.s[i].ID, Address: c.Servers()[i].Address, AgeMs: time.Since(c.cut).Milliseconds()})
		}
		c.renew(t, paths...)
	}
}

func (c *scene) renew(t *testing.T, paths ...*metapb.BrokenPath) {
	t.Helper()
	_, err := c.Leader().Renew(t.Context(), &metapb.RenewRequest{Client: c.v.ID,
		Held: []*metapb.Held{{File: c.v.File, Epoch: c.v.Epoch}}, Unreachable: paths})
	if err != nil {
		t.Fatal(err)
	}
}

func (c *scene) pullCount(which int) int {
	return c.s[which].Commands(func(m *metapb.Command) bool { return m.GetPull() != nil })
}

// A client that complains of two hosts causes no hold-down, and the stale replicas would be the
// first choice.
func TestAnUrgentRebuildGoesToAServerThatTheHolderReaches(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.add(1)
		c.report(t, time.Second, 1, 2)
		c.complain(t, 2)
		c.complain(t, 1)
		c.report(t, 2*time.Minute, 1, 2)
		if n := c.pullCount(1) + c.pullCount(2); n > 0 || !c.whole(0, 3) {
			t.Errorf("%d rebuilds went to unreachable servers; the members are %v", n, c.Chunk(c.v.File, 0).Insync)
		}
		if st := c.status(t); !has(st, "client-unreachable") || has(st, "chunk-server-unanswering") {
			t.Errorf("the conditions are %v", st.Conditions)
		}
	})
}

func TestAnUrgentRebuildUsesAnUnreachableServerIfThereIsNoOther(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.report(t, time.Second, 2)
		c.complain(t, 2)
		c.s[1].Stop()
		c.drop(t, 1)
		if c.report(t, 3*time.Second, 2); !c.whole(0, 2) {
			t.Errorf("the members are %v", c.Chunk(c.v.File, 0).Insync)
		}
	})
}

func TestAResyncWaitsForThePathAcrossAChangeOfLeader(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.rebalance", "0")
		c.add(1)
		c.report(t, time.Second, 2)
		c.complain(t, 2)
		c.report(t, time.Minute, 2)
		c.Lead()
		time.Sleep(time.Second) // the chunk servers attach before the next renewal
		c.report(t, time.Minute, 2)
		if n := c.pullCount(2) + c.pullCount(3); n > 0 {
			t.Errorf("%d rebuilds began", n)
		}
		if st := c.status(t); !has(st, "chunk-server-unanswering") || !strings.Contains(st.String(), "which the front end cannot reach") {
			t.Errorf("the conditions are %v", st.Conditions)
		}
		c.report(t, 2*time.Second)
		if st := c.status(t); !c.whole(0, 1, 2) || has(st, "chunk-server-unanswering") {
			t.Errorf("after the repair, the members are %v, and the conditions %v", c.Chunk(c.v.File, 0).Insync, st.Conditions)
		}
	})
}

func TestAResyncWaitsForThePathOnlyUntilTheOfflineTimeout(t *testing.T) {
	for name, want := range map[string]int{"another server is used": 3, "the same server is tried": 2} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.Config("mds.wd.offline_tout", "30s")
				c.add(want - 2)
				c.report(t, time.Second, 2)
				c.complain(t, 2)
				if c.report(t, 35*time.Second, 2); !c.whole(0, 1, want) {
					t.Errorf("the members are %v", c.Chunk(c.v.File, 0).Insync)
				}
			})
		})
	}
}

func TestAReportEndsWithItsClientOrTheServersAddress(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.report(t, time.Second, 2)
		c.drop(t, 2)
		c.renew(t, &metapb.BrokenPath{Server: c.s[2].ID, Address: "earlier:2512"})
		c.Within(3*time.Second, "a failure at an earlier address prevents no resync", func() bool { return c.whole(0, 1, 2) })
		c.report(t, time.Second, 2)
		c.drop(t, 2)
		c.Within(10*time.Second, "the last report has expired", func() bool { return c.whole(0, 1, 2) })
	})
}

func TestNewChunksAvoidServersThatTheHolderCannotReach(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.report(t, time.Second, 2)
		c.v.Allocate(chunks + 1)
		if k := c.Chunk(c.v.File, chunks); len(k.Insync) != 2 || k.Member(c.s[2].ID) {
			t.Errorf("the members are %v", k.Insync)
		}
		c.report(t, time.Second, 1, 2)
		if _, err := c.v.TryAllocate(chunks + 2); err != nil {
			t.Errorf("with too few reachable servers: %v", err)
		}
	})
}

// The report can reach a new leader before or after the chunk servers do.
func TestANewLeaderRebalancesOntoNoUnreachableServerAndReportsIt(t *testing.T) {
	for _, delay := range []time.Duration{0, time.Second} {
		play(t, func(t *testing.T, c *scene) {
			c.Config("mds.wd.rebalance", "0")
			c.add(1)
			c.report(t, time.Minute, 3)
			c.Config("mds.wd.rebalance", "1")
			c.Lead()
			time.Sleep(delay)
			c.report(t, time.Second, 3)
			if st := c.status(t); !has(st, "chunk-server-unanswering") {
				t.Errorf("after a second, the conditions are %v", st.Conditions)
			}
			if c.report(t, time.Minute, 3); c.pullCount(3) > 0 {
				t.Errorf("with a report after %v, a replica has moved to the unreachable server", delay)
			}
		})
	}
}

func TestTheTimeForWhichAServerWasDownIsNoFaultOfThePath(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		c.report(t, time.Minute, 2)
		c.s[2].Start()
		if c.report(t, 2*time.Second, 2); has(c.status(t), "chunk-server-unanswering") {
			t.Error("the client had no time to reconnect")
		}
	})
}
