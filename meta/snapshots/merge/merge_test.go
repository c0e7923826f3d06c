package merge_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/internal/review"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/snapshots/merge"
)

// scene is a cluster of four servers, with files that some of them have replicas of.
type scene struct {
	*metatest.Cluster
	s []*metatest.Server
	v *metatest.Volume
}

// play runs a test in virtual time. Three servers have the file's only chunk.
func play(t *testing.T, test func(t *testing.T, c *scene)) {
	synctest.Test(t, func(t *testing.T) {
		c := &scene{Cluster: metatest.New(t)}
		defer c.Close()
		c.Lead()
		c.Config("mds.wd.rebalance", "0")
		for _, host := range []string{"a", "b", "c"} {
			c.s = append(c.s, c.Add(host))
		}
		time.Sleep(10 * time.Millisecond)
		c.v = c.volume("/f")
		c.s = append(c.s, c.Add("d"))
		time.Sleep(10 * time.Millisecond)
		test(t, c)
	})
}

func (c *scene) volume(path string) *metatest.Volume {
	c.Create(path, 3, 2)
	v := c.Client('a', 1).Open(path)
	v.Reconcile()
	v.Allocate(1)
	return v
}

func snapshotID(v *metatest.Volume, layer uint32) []byte {
	return append(bytes.Repeat([]byte{byte(v.File)}, fsm.SnapshotIDSize-1), byte(layer))
}

// snapshots takes so many of a file.
func (c *scene) snapshots(v *metatest.Volume, n int) {
	for range n {
		layers := c.layers(v)
		last := layers[len(layers)-1]
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{
			{File: v.File, Epoch: v.Epoch, Client: v.ID.Id, Snapshot: &fsmpb.Snapshot{Id: snapshotID(v, last), Layer: last}}}}}})
	}
}

func (c *scene) delete(t *testing.T, v *metatest.Volume, layer uint32) {
	t.Helper()
	if _, err := c.Leader().DeleteSnapshot(context.Background(), &metapb.DeleteSnapshotRequest{Id: snapshotID(v, layer)}); err != nil {
		t.Fatal(err)
	}
}

func (c *scene) layers(v *metatest.Volume) (layers []uint32) {
	_ = c.Machine.View(func(w *fsm.View) error {
		f, err := w.File(v.File)
		if err == nil {
			layers = slices.Clone(f.Node.Layers)
		}
		return err
	})
	return layers
}

func (c *scene) has(v *metatest.Volume, layers ...uint32) func() bool {
	return func() bool { return slices.Equal(c.layers(v), layers) }
}

func merges(s *metatest.Server) int {
	return s.Commands(func(c *metapb.Command) bool { return c.GetMerge() != nil })
}

func (c *scene) queued(t *testing.T) uint64 {
	t.Helper()
	st, err := c.Leader().Status(context.Background(), &metapb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return st.Recovery.Merging
}

func TestALayerLeavesTheListWhenAllHaveMergedIt(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.recovery_rate", "1000000")
		var slow atomic.Bool
		slow.Store(true)
		for _, s := range c.s {
			s.Hook(func(cmd *metapb.Command) error {
				if m := cmd.GetMerge(); m != nil && (m.File != c.v.File || m.Layer != 2 || m.Into != 3 || m.BytesPerSecond != 1000000) {
					t.Errorf("%v", m)
				}
				for cmd.GetMerge() != nil && s == c.s[2] && slow.Load() {
					time.Sleep(time.Second)
				}
				return nil
			})
		}
		c.snapshots(c.v, 3)
		c.delete(t, c.v, 2)
		time.Sleep(20 * time.Second)
		if !c.has(c.v, 1, 2, 3, 4)() || c.queued(t) != 1 {
			t.Errorf("layers %v, %d to be merged, while a server has not answered", c.layers(c.v), c.queued(t))
		}
		slow.Store(false)
		c.Within(5*time.Second, "the layer is gone", c.has(c.v, 1, 3, 4))
		c.Within(3*time.Second, "nothing is to be merged", func() bool { return c.queued(t) == 0 })
		for i, s := range c.s {
			if n := merges(s); n != 1 && i < 3 || n != 0 && i == 3 {
				t.Errorf("server %d was told %d times", s.ID, n)
			}
		}
	})
}

func TestServersThatAreAwayAreWaitedForAndTold(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.snapshots(c.v, 1)
		c.s[1].Stop()
		c.delete(t, c.v, 1)
		time.Sleep(time.Minute)
		if !c.has(c.v, 1, 2)() || merges(c.s[0]) != 1 || merges(c.s[2]) != 1 {
			t.Errorf("layers %v, told %d and %d times", c.layers(c.v), merges(c.s[0]), merges(c.s[2]))
		}
		c.s[1].Start()
		c.Within(20*time.Second, "the layer is gone", c.has(c.v, 2))
		if merges(c.s[1]) != 1 {
			t.Errorf("the server that was away was told %d times", merges(c.s[1]))
		}
	})
}

// While one layer waits for a server, the layers of snapshots that are deleted later are merged
// with it on the servers that are up.
func TestLayersAreMergedWhileOneWaitsForAServer(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.snapshots(c.v, 5)
		c.s[1].Stop()
		merged := map[uint32]bool{}
		c.s[0].Hook(func(cmd *metapb.Command) error {
			for l := cmd.GetMerge().GetLayer(); l < cmd.GetMerge().GetInto(); l++ {
				merged[l] = true
			}
			return nil
		})
		for _, layer := range []uint32{1, 3, 2} {
			c.delete(t, c.v, layer)
			time.Sleep(time.Minute)
		}
		if len(merged) != 3 || merged[4] || !c.has(c.v, 1, 2, 3, 4, 5, 6)() {
			t.Errorf("merged: %v, layers %v", merged, c.layers(c.v))
		}
		c.s[1].Start()
		c.Within(time.Minute, "the layers are gone", c.has(c.v, 4, 5, 6))
	})
}

// However many files have replicas on a server that is down, the files of other servers are merged,
// and these files too on the servers that are up.
func TestFilesThatWaitForAServerHoldUpNoOthers(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		var waiting []*metatest.Volume
		for n := 0; len(waiting) < 100; n++ {
			v := c.volume(fmt.Sprint("/v", n))
			if k := c.Chunk(v.File, 0); k.Member(c.s[1].ID) {
				waiting = append(waiting, v)
			}
		}
		c.s[1].Stop()
		time.Sleep(10 * time.Second)
		other := c.volume("/other")
		for _, v := range append(waiting, other) {
			c.snapshots(v, 1)
			c.delete(t, v, 1)
		}
		c.Within(time.Minute, "the other file's layer is gone", c.has(other, 2))
		told := map[uint64]bool{}
		c.Within(time.Minute, "all are merged where the servers are up", func() bool {
			for _, s := range c.s {
				s.Commands(func(cmd *metapb.Command) bool {
					if m := cmd.GetMerge(); m != nil {
						told[m.File] = true
					}
					return false
				})
			}
			return len(told) == len(waiting)+1
		})
		c.s[1].Start()
		c.Within(time.Minute, "all layers are gone", func() bool {
			return !slices.ContainsFunc(waiting, func(v *metatest.Volume) bool { return !c.has(v, 2)() })
		})
	})
}

func TestServersThatAreDroppedAreNotWaitedFor(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.snapshots(c.v, 1)
		c.s[1].Stop()
		c.delete(t, c.v, 1)
		time.Sleep(time.Minute)
		c.Do(&fsmpb.Command{Term: 1, Command: &fsmpb.Command_DropServer{DropServer: &fsmpb.DropServer{Id: c.s[1].ID, Force: true}}})
		c.Within(20*time.Second, "the layer is gone", c.has(c.v, 2))
	})
}

// A replica that is created meanwhile counts as well: its server gets the order before the layer is
// removed from the list.
func TestReplicasMadeMeanwhileCount(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.offline_tout", "20s")
		c.snapshots(c.v, 1)
		c.s[1].Stop()
		// Without a slow server, the merge could end between the drop of a replica and its rebuild.
		c.s[0].Hook(func(cmd *metapb.Command) error {
			if cmd.GetMerge() != nil {
				time.Sleep(27 * time.Second)
			}
			return nil
		})
		c.delete(t, c.v, 1)
		c.Before = func(cmd *fsmpb.Command) {
			if cmd.GetMerged() != nil && merges(c.s[3]) == 0 {
				t.Error("the layer was removed before the new replica's server got the order")
			}
		}
		c.Within(5*time.Minute, "the layer is gone", c.has(c.v, 2))
		if k := c.Chunk(c.v.File, 0); !k.Member(c.s[3].ID) {
			t.Error("the missing replica was not recreated")
		}
	})
}

func TestWhatFailsIsTriedAgainByTheNextLeaderToo(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.snapshots(c.v, 1)
		var fails atomic.Bool
		fails.Store(true)
		c.s[0].Hook(func(cmd *metapb.Command) error {
			if cmd.GetMerge() != nil && fails.Load() {
				return errors.New("no space for new data")
			}
			return nil
		})
		c.delete(t, c.v, 1)
		time.Sleep(time.Minute)
		if n := merges(c.s[0]); n < 5 || n > 13 || merges(c.s[1]) != 1 {
			t.Errorf("told %d and %d times in a minute", n, merges(c.s[1]))
		}
		c.Lead()
		time.Sleep(time.Minute)
		if !c.has(c.v, 1, 2)() {
			t.Errorf("layers %v", c.layers(c.v))
		}
		fails.Store(false)
		c.Within(10*time.Second, "the layer is gone", c.has(c.v, 2))
	})
}

func TestAnEntryThatIsLostIsProposedAgain(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.snapshots(c.v, 1)
		lost := 0
		c.Lose = func(cmd *fsmpb.Command) bool {
			if cmd.GetMerged() != nil {
				lost++
			}
			return cmd.GetMerged() != nil && lost == 1
		}
		c.delete(t, c.v, 1)
		c.Within(20*time.Second, "the layer is gone", c.has(c.v, 2))
		if lost != 2 {
			t.Errorf("proposed %d times", lost)
		}
	})
}

func TestOneLayerOfAFileAtATimeLowestFirst(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		other := c.volume("/g")
		c.snapshots(c.v, 3)
		c.snapshots(other, 1)
		var order []uint32
		c.s[0].Hook(func(cmd *metapb.Command) error {
			if m := cmd.GetMerge(); m != nil {
				if m.File == c.v.File {
					order = append(order, m.Layer, m.Into)
				}
				time.Sleep(10 * time.Second)
			}
			return nil
		})
		for _, layer := range []uint32{3, 1, 2} {
			c.delete(t, c.v, layer)
		}
		c.delete(t, other, 1)
		c.Within(20*time.Second, "the other file's layer is gone", c.has(other, 2))
		c.Within(time.Minute, "all layers are gone", c.has(c.v, 4))
		if len(order) != 6 || !slices.Equal(order[2:], []uint32{order[2], order[3], order[4], 4}) {
			t.Errorf("in the order %v", order)
		}
		if first := order[0]; first != 3 && first != 1 {
			t.Errorf("in the order %v", order)
		}
	})
}

// Data that a switch leaves above a volume's snapshots are discarded, and so are those that are
// merged there later; the parent of a state stays.
func TestWhatASwitchLeavesIsDiscarded(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		var told []string
		c.s[0].Hook(func(cmd *metapb.Command) error {
			if m := cmd.GetMerge(); m != nil {
				told = append(told, fmt.Sprintf("%d: %d into %d, discard %v", m.File, m.Layer, m.Into, m.Discard))
			}
			return nil
		})
		c.snapshots(c.v, 3)
		ctx := context.Background()
		if _, err := c.Leader().CloseFile(ctx, &metapb.CloseFileRequest{Client: c.v.ID, File: c.v.File, Epoch: c.v.Epoch, Clean: true}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Leader().SwitchSnapshot(ctx, &metapb.SwitchSnapshotRequest{Id: snapshotID(c.v, 2)}); err != nil {
			t.Fatal(err)
		}
		c.Within(5*time.Second, "its last layer is empty", func() bool { return c.queued(t) == 0 && len(told) == 1 })
		c.delete(t, c.v, 3)
		c.Within(5*time.Second, "the layer above the state is gone", func() bool { return c.has(c.v, 1, 2, 4)() && c.queued(t) == 0 })
		c.delete(t, c.v, 2) // it is the volume's parent
		c.delete(t, c.v, 1)
		c.Within(5*time.Second, "the layer below is gone", c.has(c.v, 2, 4))
		c.Never(time.Minute, "what a state is over goes", func() bool { return !c.has(c.v, 2, 4)() })
		if want := []string{"16: 4 into 0, discard true", "16: 3 into 4, discard false", "16: 4 into 0, discard true",
			"16: 1 into 2, discard false"}; !slices.Equal(told, want) {
			t.Errorf("told %q, want %q", told, want)
		}
	})
}

func TestAFileThatIsRemovedEndsItsMerge(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.snapshots(c.v, 1)
		c.s[1].Stop()
		c.delete(t, c.v, 1)
		time.Sleep(10 * time.Second)
		if _, err := c.Leader().Remove(context.Background(), &metapb.RemoveRequest{Path: "/f", Force: true}); err != nil {
			t.Fatal(err)
		}
		c.Within(time.Minute, "nothing is to be merged", func() bool { return c.queued(t) == 0 })
	})
}

// Recovered metadata may not know that a server has a replica of the chunk. That replica still has
// the layer by itself, and would lose its data with the layer.
func TestRecoveredMetadataLoseNoLayerThatAServerNeeds(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.snapshots(c.v, 1)
		c.s[3].Stop()
		c.Recovered.Store(true)
		c.Lead()
		c.delete(t, c.v, 1) // only now, because the previous leader could have begun the merge
		c.Never(effort.Watch(t, time.Hour), "layers are merged", func() bool { return merges(c.s[0]) > 0 || len(c.layers(c.v)) != 2 })
		k := metatest.Keys(c.v.File, 1)[0]
		newer := c.s[0].Replica(k)
		newer.Version = 9
		c.s[3].Put(k, newer)
		c.s[3].Start()
		c.Never(time.Minute, "layers are merged before the acceptance", func() bool { return merges(c.s[3]) > 0 })
		service := review.Service{Leader: c.Leader(), Status: leader.Status}
		plan, err := service.GetReview(t.Context(), &metapb.GetReviewRequest{})
		if err == nil {
			_, err = service.AcceptReview(t.Context(), &metapb.AcceptReviewRequest{Id: plan.Id})
		}
		if err != nil {
			t.Fatal(err)
		}
		c.Within(time.Minute, "the layer has left the list", c.has(c.v, 2))
		if merges(c.s[3]) == 0 {
			t.Error("the server with the newest replica has not merged it")
		}
	})
}

// countingLeader counts the views of an engine. Without jobs, each of them is a scan.
type countingLeader struct {
	merge.Leader
	views atomic.Int32
}

func (l *countingLeader) View(do func(*fsm.View) error) error {
	l.views.Add(1)
	return l.Leader.View(do)
}

func TestManyDeletedSnapshotsAreScannedLessOften(t *testing.T) {
	effort.Slow(t)
	play(t, func(t *testing.T, c *scene) {
		l := &countingLeader{Leader: c.Leader()}
		e := merge.New(l, nil, slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		defer func() { cancel(); <-e.Done() }()
		go e.Run(ctx)
		for _, s := range c.s { // the leader's own engine finishes no merge
			s.Hook(func(cmd *metapb.Command) error {
				if cmd.GetMerge() != nil {
					return errors.New("busy")
				}
				return nil
			})
		}
		volumes := 0
		for _, size := range []int{1, 10} {
			for ; volumes < size; volumes++ {
				v := c.volume(fmt.Sprint("/v", volumes))
				e.Postpone(v.File)
				c.snapshots(v, 100)
				c.DoMany(100, func(i int) *fsmpb.Command {
					return &fsmpb.Command{Command: &fsmpb.Command_DeleteSnapshot{DeleteSnapshot: &fsmpb.DeleteSnapshot{Id: snapshotID(v, uint32(i+1))}}}
				})
			}
			l.views.Store(0)
			for range 100 {
				e.Kick()
				time.Sleep(10 * time.Millisecond)
			}
			if read := int(l.views.Load()) * volumes * 100; read < 9000 || read > 11000 {
				t.Errorf("%d volumes: 100 deletions in a second have read %d snapshots", volumes, read)
			}
		}
	})
}

func (c *scene) isStalled(t *testing.T) bool {
	t.Helper()
	st, err := c.Leader().Status(t.Context(), &metapb.StatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	return slices.ContainsFunc(st.Conditions, func(c *metapb.Condition) bool { return c.Code == "merge-stalled" })
}

// Without a spare server, the chunk stays degraded and keeps the dead one as a former member.
func TestLayersAreMergedWhileAServerStaysDead(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.Config("mds.wd.offline_tout", "20s")
		c.s[1].Stop()
		c.s[3].Stop()
		c.snapshots(c.v, 20)
		for layer := range uint32(20) {
			c.delete(t, c.v, layer+1)
		}
		c.Within(time.Minute, "the layers are gone", c.has(c.v, 21))
	})
}

func TestAMergeThatKeepsFailingIsReportedAndHoldsUpNoOthers(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		const moreThanRunAtOnce = 70
		var fails atomic.Bool
		fails.Store(true)
		for _, s := range c.s {
			s.Hook(func(cmd *metapb.Command) error {
				if m := cmd.GetMerge(); m != nil && m.File != c.v.File && fails.Load() {
					time.Sleep(50 * time.Second)
					return errors.New("no space for new data")
				}
				return nil
			})
		}
		for n := range moreThanRunAtOnce {
			v := c.volume(fmt.Sprint("/v", n))
			c.snapshots(v, 1)
			c.delete(t, v, 1)
		}
		time.Sleep(time.Second)
		c.snapshots(c.v, 1)
		c.delete(t, c.v, 1)
		c.Within(3*time.Minute, "the other file's layer is gone", c.has(c.v, 2))
		if time.Sleep(17 * time.Minute); !c.isStalled(t) {
			t.Error("the failing merges are not reported")
		}
		fails.Store(false)
		if time.Sleep(time.Minute); c.isStalled(t) || c.queued(t) > 0 {
			t.Errorf("%d merges are left, or a stall is still reported", c.queued(t))
		}
	})
}
