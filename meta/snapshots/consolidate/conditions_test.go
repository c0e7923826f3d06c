package consolidate_test

import (
	"bytes"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/metatest"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/snapshots/consolidate"
	"pstorage/meta/snapshots/liveness"
)

// stalledLeader finds half of every level dead, and lets no copy begin.
type stalledLeader struct {
	consolidate.Leader
	machine *fsm.Machine
	full    atomic.Bool
}

func (l *stalledLeader) View(read func(*fsm.View) error) error { return l.machine.View(read) }

func (l *stalledLeader) Measure(context.Context, *metapb.Client, liveness.Query) (*liveness.Map, error) {
	return &liveness.Map{Live: 1 << 20, Dead: 1 << 20}, nil
}

func (l *stalledLeader) CheckCopySpace(*fsm.View, *fsm.Copy) error {
	if l.full.Load() {
		return consolidate.ErrNoSpace
	}
	return errors.New("the free space is not known yet")
}

// rollBackAndDelete leaves a new volume reading from a deleted snapshot.
func rollBackAndDelete(c *metatest.Cluster, path string) {
	c.Create(path, 1, 1)
	v := c.Client('a', 1).Open(path)
	v.Reconcile()
	v.Allocate(1)
	id := bytes.Repeat([]byte{1}, fsm.SnapshotIDSize)
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_TakeSnapshots{TakeSnapshots: &fsmpb.TakeSnapshots{Files: []*fsmpb.TakeSnapshot{
		{File: v.File, Epoch: v.Epoch, Client: v.ID.Id, Snapshot: &fsmpb.Snapshot{Id: id, Layer: fsm.FirstLayer}}}}}})
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_Close{Close: &fsmpb.CloseFile{File: v.File, Epoch: v.Epoch, Client: v.ID.Id, Clean: true}}})
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_SwitchSnapshot{SwitchSnapshot: &fsmpb.SwitchSnapshot{Id: id, File: v.File, Epoch: v.Epoch}}})
	c.Do(&fsmpb.Command{Command: &fsmpb.Command_DeleteSnapshot{DeleteSnapshot: &fsmpb.DeleteSnapshot{Id: id}}})
}

func TestAConditionNamesAVolumeWhileItsCompactionLacksSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := metatest.New(t)
		defer c.Close()
		c.Lead()
		c.Add("a")
		synctest.Wait()
		rollBackAndDelete(c, "/demo")

		l := &stalledLeader{machine: c.Machine}
		e := consolidate.New(l, c.Log)
		ctx, cancel := context.WithCancel(t.Context())
		go e.Run(ctx)
		defer func() { cancel(); <-e.Done() }()
		reported := func() (found bool) {
			e.Conditions(nil, func(c health.Condition) { found = c.Code == catalog.CompactionNoSpace && c.Object == "demo" })
			return found
		}

		c.Never(time.Minute, "a condition without a lack of space", reported)
		l.full.Store(true)
		c.Within(time.Minute, "the condition begins", reported)
		l.full.Store(false)
		c.Within(time.Minute, "the condition ends", func() bool { return !reported() })
	})
}
