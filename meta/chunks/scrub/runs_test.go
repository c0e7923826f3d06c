package scrub_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/scrubpb"
)

func sure[T any](result T, err error) T {
	if err != nil {
		panic(err)
	}
	return result
}

func (c *scene) state() *scrubpb.State {
	return sure(c.Leader().Scrubs().ListScrubs(c.T.Context(), &scrubpb.Selection{}))
}

func (c *scene) setState(s *scrubpb.State) {
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetScrubState{SetScrubState: s}})
}

func (c *scene) request(path string) uint64 {
	return sure(c.Leader().Scrubs().StartScrub(c.T.Context(), &scrubpb.Selection{Path: path})).Id
}

func (c *scene) finished(id uint64, limit time.Duration) *scrubpb.Run {
	c.Within(limit, "the scrub finishes", func() bool { return c.state().Run(id).GetFinished() != 0 })
	return c.state().Run(id)
}

func (c *scene) overdue() bool {
	conditions := sure(c.Leader().Status(c.T.Context(), &metapb.StatusRequest{})).Conditions
	return slices.ContainsFunc(conditions, func(c *metapb.Condition) bool { return c.Code == "scrub-overdue" })
}

func comparisons(s *metatest.Server) int {
	return s.Commands(func(c *metapb.Command) bool { return c.GetExamine().GetMode() == scrubpb.Examine_LAYERS })
}

func onExamine(s *metatest.Server, do func() error) {
	s.Hook(func(c *metapb.Command) error {
		if c.GetExamine() == nil {
			return nil
		}
		return do()
	})
}

func slowly() error {
	time.Sleep(time.Second)
	return nil
}

func TestAScrubCountsTheChunksThatLackAReplica(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		if run := c.finished(c.request("/f"), time.Minute); run.Checked != 1 || run.Degraded != 0 {
			t.Errorf("with all replicas: %v", run)
		}
		c.s[2].Stop()
		sure(c.v.Drop(c.s[2].ID))
		if run := c.finished(c.request("/f"), time.Minute); run.Checked != 1 || run.Degraded != 1 {
			t.Errorf("without one replica: %v", run)
		}
	})
}

func TestTheNextLeaderContinuesAScrub(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		sure(c.Leader().Resize(t.Context(), &metapb.ResizeRequest{Path: "/f", Size: 4 << 30}))
		c.v.Allocate(40)
		onExamine(c.s[0], slowly)
		id := c.request("/f")
		c.Within(time.Minute, "most chunks are checked", func() bool { return c.state().Run(id).Checked > 30 })
		c.Lead()
		if again := c.request("/f"); again != id {
			t.Errorf("a repeated request started scrub %d beside %d", again, id)
		}
		if run := c.finished(id, time.Minute); run.Checked != 40 || comparisons(c.s[1]) != 40 || c.state().Completed != 0 {
			t.Errorf("%d comparisons, state %v", comparisons(c.s[1]), c.state())
		}
	})
}

func TestACanceledScrubStopsReading(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		onExamine(c.s[0], slowly)
		id := c.request("")
		sure(c.Leader().Scrubs().CancelScrub(t.Context(), &scrubpb.Selection{}))
		time.Sleep(5 * time.Second)
		if state := c.state(); !state.Run(id).Canceled || state.Completed != 0 || comparisons(c.s[0]) > 0 {
			t.Errorf("%d comparisons, state %v", comparisons(c.s[0]), state)
		}
	})
}

func TestAChunkWithAnUnreachableReplicaDoesNotCountAsChecked(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.s[2].Stop()
		id := c.request("")
		time.Sleep(2 * time.Minute)
		if run := c.finished(id, time.Minute); run.Skipped != 1 || !strings.Contains(run.Obstacle, "1027 is down") || c.state().Completed != 0 {
			t.Errorf("state %v", c.state())
		}
		id = c.request("")
		time.Sleep(10 * time.Second)
		c.s[2].Start()
		if run := c.finished(id, time.Minute); run.Checked != 1 || run.Obstacle != "" || c.state().Completed == 0 {
			t.Errorf("after the server's return: %v", c.state())
		}
	})
}

func TestScrubbingIsOverdueUntilAPeriodicRunCompletes(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.verify_chunks", "0")
		then := time.Now().Add(-30*24*time.Hour + 5*time.Second).Unix()
		c.setState(&scrubpb.State{Completed: then, LastStarted: then})
		c.Never(3*time.Second, "it is overdue early", c.overdue)
		c.Within(10*time.Second, "it is overdue", c.overdue)
		c.Config("mds.wd.verify_chunks", "")
		run := c.finished(1, time.Minute)
		if time.Sleep(time.Minute); run.Kind != scrubpb.Run_PERIODIC || c.overdue() || c.state().LastId != 1 {
			t.Errorf("overdue %t, state %v", c.overdue(), c.state())
		}
	})
}

// awaitUpgradeScrub makes the data that of an old release. Its scrub waits for the returned server.
func (c *scene) awaitUpgradeScrub() (down *metatest.Server) {
	down = c.Add("d")
	time.Sleep(time.Second)
	c.Create("/other", 4, 2)
	other := c.Client('o', 1).Open("/other")
	other.Reconcile()
	other.Allocate(1)
	down.Stop()
	time.Sleep(time.Second)
	c.setState(&scrubpb.State{Uncompared: true})
	time.Sleep(3 * time.Second)
	return down
}

func TestAllReplicasAreComparedOnceAfterAnUpgrade(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.verify_chunks", "0")
		down := c.awaitUpgradeScrub()
		if state := c.state(); !state.Uncompared || len(state.Runs) > 0 {
			t.Fatalf("while a server is down: %v", state)
		}
		down.Start()
		c.finished(1, 10*time.Second)
		c.Lead()
		time.Sleep(time.Minute)
		if state := c.state(); state.Uncompared || state.Generation != 1 || comparisons(c.s[2]) != 2 {
			t.Errorf("%d comparisons, state %v", comparisons(c.s[2]), state)
		}
	})
}

func TestASingleReplicaOnADeadServerDoesNotHoldUpTheUpgradeScrub(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.offline_tout", "10s")
		for _, s := range c.s[1:] {
			s.Stop()
			sure(c.v.Drop(s.ID))
		}
		c.s[0].Stop()
		c.setState(&scrubpb.State{Uncompared: true})
		c.finished(1, time.Minute)
	})
}

func TestFlatteningAfterAnUpgradeFollowsAComparisonOfTheParent(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.awaitUpgradeScrub()
		id := slices.Repeat([]byte{1}, fsm.SnapshotIDSize)
		take := &fsmpb.TakeSnapshot{File: c.v.File, Epoch: c.v.Epoch, Client: c.v.ID.Id, Snapshot: &fsmpb.Snapshot{Id: id, Layer: 1}}
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{take}}}})
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_Clone{Clone: &fsmpb.CloneNode{Snapshot: id, Path: "/clone"}}})
		c.Client('b', 1).Open("/clone")
		c.Within(10*time.Second, "flattening starts", func() bool {
			_, err := c.Leader().Flatten(t.Context(), &metapb.FlattenRequest{Path: "/clone"})
			return err == nil
		})
		if comparisons(c.s[1]) == 0 {
			t.Error("flattening began before the comparison")
		}
	})
}

func TestAResyncAfterAnUpgradeFollowsAComparison(t *testing.T) {
	for _, failure := range []error{nil, errors.New("the comparison fails")} {
		play(t, func(t *testing.T, c *scene) {
			c.awaitUpgradeScrub()
			var read atomic.Int32
			c.s[1].Hook(func(cmd *metapb.Command) error {
				if cmd.GetExamine().GetChunk().GetFile() != c.v.File {
					return nil
				}
				read.Add(1)
				return failure
			})
			c.s[0].Hook(func(cmd *metapb.Command) error {
				if cmd.GetPrepare() != nil && read.Load() == 0 {
					t.Error("the resync began before the comparison")
				}
				return nil
			})
			if r := sure(c.v.Drop(c.s[0].ID)); len(r.Dropped) != 1 {
				t.Fatal(r)
			}
			c.Within(20*time.Second, "all three in sync", c.whole)
		})
	}
}

func TestNoReplicaIsRemovedWhileItMayHaveAnUnsavedVersion(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		d := &scrubpb.Divergence{Chunk: &scrubpb.Chunk{File: c.v.File}, Unsaved: new(uint32)}
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetDivergence{SetDivergence: &scrubpb.SetDivergence{Divergence: d}}})
		sure(c.Leader().SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/f", Attributes: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1}}))
		trimmed := func() bool { return !c.whole() }
		c.Never(10*time.Second, "a replica is removed", trimmed)
		c.request("") // finds the replicas equal
		c.Within(2*time.Minute, "a replica is removed", trimmed)
	})
}
