package recovery_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/scrubpb"
)

func (c *scene) close(t *testing.T) {
	t.Helper()
	if _, err := c.Leader().CloseFile(t.Context(), &metapb.CloseFileRequest{Client: c.v.ID, File: c.v.File, Epoch: c.v.Epoch, Clean: true}); err != nil {
		t.Fatal(err)
	}
}

func (c *scene) reopen() {
	c.v = c.v.Client.Open("/f")
	c.v.Reconcile()
}

// freeze takes a snapshot of the open file, which stays pending unless it is flushed.
func (c *scene) freeze(name string, flushed bool) {
	var f *fsm.File
	_ = c.Machine.View(func(v *fsm.View) (err error) { f, err = v.File(c.v.File); return err })
	top := f.Node.Layers[len(f.Node.Layers)-1]
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{{
		File: f.ID, Epoch: c.v.Epoch, Client: c.v.ID.Id, Pending: true,
		Snapshot: &fsmpb.Snapshot{Id: bytes.Repeat([]byte(name[:1]), fsm.SnapshotIDSize), Name: name, Layer: top}}}}}})
	if flushed {
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_SnapshotFlushed{SnapshotFlushed: &fsmpb.SnapshotFlushed{
			File: f.ID, Epoch: c.v.Epoch, Client: c.v.ID.Id, Layer: top + 1}}})
	}
}

// leave stops a server and drops its replicas, whether the file is open or not.
func (c *scene) leave(t *testing.T, which int) {
	c.s[which].Stop()
	drops := &fsmpb.FileChanges{File: c.v.File}
	for index := range uint32(chunks) {
		drops.Changes = append(drops.Changes, &fsmpb.Change{Index: index, Version: c.Chunk(c.v.File, index).Version, Drop: c.ids(which)})
	}
	if _, err := c.Leader().Alter(t.Context(), []*fsmpb.FileChanges{drops}); err != nil {
		t.Fatal(err)
	}
}

// orphan stops the two members, and starts the third server.
func (c *scene) orphan() {
	c.s[0].Stop()
	c.s[1].Stop()
	c.s[2].Start()
	time.Sleep(leader.LeaseTime + time.Second)
}

func TestOnlyLayersThatAFormerMemberHadCompletelyAreSalvaged(t *testing.T) {
	diverge := func(c *scene) {
		d := &scrubpb.Divergence{Chunk: &scrubpb.Chunk{File: c.v.File}, Blocks: []*scrubpb.Divergence_Block{{Layer: 1}}}
		c.Do(&fsmpb.Command{Command: &fsmpb.Command_SetDivergence{SetDivergence: &scrubpb.SetDivergence{Divergence: d}}})
	}
	for name, test := range map[string]struct {
		history  func(*testing.T, *scene)
		complete uint32
	}{
		"a later snapshot":         {func(t *testing.T, c *scene) { c.leave(t, 2); c.freeze("b", true) }, 1},
		"a pending snapshot":       {func(t *testing.T, c *scene) { c.freeze("b", false); c.leave(t, 2) }, 1},
		"a flushed snapshot":       {func(t *testing.T, c *scene) { c.freeze("b", true); c.leave(t, 2) }, 2},
		"a closed volume":          {func(t *testing.T, c *scene) { c.close(t); c.leave(t, 2) }, fsm.AllLayers},
		"opened since":             {func(t *testing.T, c *scene) { c.close(t); c.leave(t, 2); c.reopen(); c.close(t) }, 1},
		"diverged before":          {func(t *testing.T, c *scene) { diverge(c); c.leave(t, 2) }, 0},
		"diverged since, unopened": {func(t *testing.T, c *scene) { c.close(t); c.leave(t, 2); diverge(c) }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			play(t, func(t *testing.T, c *scene) {
				c.freeze("a", true)
				test.history(t, c)
				c.orphan()
				c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1)
				c.Within(15*time.Second, "salvaged", func() bool { return c.whole(2) })
				salvages := func(m *metapb.Command) bool {
					r := m.GetRevive()
					return r != nil && r.Step == scrubpb.Revive_SALVAGE && r.Chunk.Index == 0 && r.Complete == test.complete
				}
				if c.s[2].Commands(salvages) != 1 {
					t.Errorf("the replica was not salvaged up to layer %d", test.complete)
				}
				if lost := c.status(t).LostBlocks; (lost == 0) != (test.complete == fsm.AllLayers) {
					t.Errorf("%d blocks are lost", lost)
				}
			})
		})
	}
}

func TestAChunkIsNotRecreatedWhileItsNewestOutdatedReplicaIsDown(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.leave(t, 2)
		c.leave(t, 1)
		c.s[0].Stop()
		c.s[2].Start()
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0)
		if time.Sleep(30 * time.Second); c.member(2) || !has(c.status(t), "chunks-outdated") {
			t.Fatalf("the chunk is %+v, with %v", c.Chunk(c.v.File, 0), c.status(t).Conditions)
		}
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 1)
		c.Within(15*time.Second, "the older one is salvaged", func() bool { return c.whole(2) && c.s[2].Replica(fsm.ChunkKey{File: c.v.File}).Lost })
	})
}

func TestAServerWithTheLastOutdatedReplicasIsNotReleased(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.leave(t, 2)
		c.orphan()
		c.add(3)
		release := func() error {
			_, err := c.Leader().RemoveServers(t.Context(), &metapb.RemoveServersRequest{Ids: c.ids(2), Action: metapb.RemoveServersRequest_RELEASE})
			return err
		}
		offline := release()
		c.mustRemove(t, metapb.RemoveServersRequest_FORCE, 0, 1)
		c.Within(15*time.Second, "salvaged", func() bool { return c.member(2) })
		for _, err := range []error{offline, release()} {
			if !strings.Contains(fmt.Sprint(err), "outdated replicas") {
				t.Errorf("the release has the result %v", err)
			}
		}
		if _, err := c.Leader().Scrubs().AcknowledgeLoss(t.Context(), &scrubpb.Selection{}); err != nil || release() != nil {
			t.Errorf("after the acknowledgment: %v, %v", err, release())
		}
	})
}

func TestContinuingFromOutdatedReplicasNeedsAChoiceAndAnUnusedVolume(t *testing.T) {
	play(t, func(t *testing.T, c *scene) {
		c.leave(t, 2)
		c.orphan()
		time.Sleep(10 * time.Minute)
		conditions := c.status(t).Conditions
		place := func(code string) int {
			return slices.IndexFunc(conditions, func(c *metapb.Condition) bool { return c.Code == code })
		}
		if c.member(2) || place("chunks-outdated") < 0 || place("chunks-outdated") > place("chunks-offline") {
			t.Fatalf("without a choice, the chunk is %+v, with %v", c.Chunk(c.v.File, 0), conditions)
		}
		if ok, err := c.v.Renew(); !ok {
			t.Fatal(err)
		}
		if _, err := c.Leader().Scrubs().RecoverOutdated(t.Context(), &scrubpb.Selection{Path: "/f"}); status.Code(err) != codes.FailedPrecondition || c.member(2) {
			t.Fatalf("with a holder: %v", err)
		}
		before := c.file(t).DataGeneration
		left, err := c.Leader().Scrubs().RecoverOutdated(t.Context(), &scrubpb.Selection{Path: "/f", Force: true})
		if err != nil || len(left.Volumes) > 0 || !c.whole(2) || !has(c.status(t), "writes-lost") || c.file(t).DataGeneration == before {
			t.Fatalf("%v remains, with %v: %v", left, c.status(t).Conditions, err)
		}
		c.Within(5*time.Second, "verified", func() bool {
			return !slices.ContainsFunc(metatest.Keys(c.v.File, chunks), func(k fsm.ChunkKey) bool { return c.s[2].Replica(k).Cause != 0 })
		})
	})
}
