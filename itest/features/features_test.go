package features

import (
	"context"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
)

const (
	steps = 100
	// stepTimeout turns an endless wait into a failure that lists the operations.
	stepTimeout = 3 * time.Minute
)

// An operation applies to an object that meets its condition.
type operation struct {
	weight    int
	appliesTo func(*object) bool
	run       func(*world, *object)
}

func anything(*object) bool       { return true }
func isVolume(o *object) bool     { return !o.isDisk }
func hasSnapshots(o *object) bool { return len(o.snapshots) > 0 }

var operations = []operation{
	{2, anything, (*world).createAnother},
	{8, anything, (*world).write},
	{2, isVolume, (*world).startGuest},
	{3, anything, (*world).resize},
	{2, anything, (*world).rename},
	{1, anything, (*world).renameDirectory},
	{5, anything, (*world).snapshot},
	{3, anything, (*world).snapshotDirectory},
	{4, hasSnapshots, (*world).rollBack},
	{4, hasSnapshots, (*world).deleteSnapshot},
	{2, isVolume, (*world).clone},
	{2, func(o *object) bool { return o.parent != nil }, (*world).flatten},
	{3, anything, (*world).toggleExport},
	{3, anything, (*world).toggleLUN},
	{3, isVolume, (*world).send},
	{3, anything, (*world).backUp},
	{2, anything, (*world).backUpDirectory},
	{3, anything, (*world).restoreBackup},
	{3, anything, (*world).syncMirror},
	{1, anything, (*world).failOverAndBack},
	{3, anything, (*world).remove},
	{1, anything, (*world).recreateDirectory},
	{1, anything, (*world).toggleTrash},
	{3, anything, (*world).restoreFromTrash},
	{3, func(o *object) bool { return o.undo != nil }, (*world).undoRollback},
	{1, anything, (*world).purgeTrash},
}

// step applies a random operation, and checks the data of its object.
func (w *world) step() {
	var cancel context.CancelFunc
	w.ctx, cancel = context.WithTimeout(w.t.Context(), stepTimeout)
	defer func() { cancel(); w.ctx = w.t.Context() }()
	var lots []operation
	for _, op := range operations {
		for range op.weight {
			lots = append(lots, op)
		}
	}
	if len(w.objects) < 2 {
		w.createAnother(nil)
	}
	op := pick(w, lots)
	if candidates := w.where(op.appliesTo); len(candidates) > 0 {
		o := pick(w, candidates)
		if op.run(w, o); !o.deleted {
			w.verify(o)
		}
	}
}

// In the environment, SEED=N selects one seed, and SEEDS=N the first N.
func TestFeaturesDoNotBlockEachOther(t *testing.T) {
	effort.Slow(t)
	first, last := uint64(1), uint64(3)
	if n, err := strconv.ParseUint(os.Getenv("SEED"), 10, 64); err == nil {
		first, last = n, n
	} else if n, err := strconv.ParseUint(os.Getenv("SEEDS"), 10, 64); err == nil {
		last = n
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, seed)
			for range steps {
				w.step()
			}
			w.dismantle()
		})
	}
}

// dismantle verifies all data, and then requires that everything can be deleted.
func (w *world) dismantle() {
	for _, o := range w.objects {
		w.verify(o)
		for _, s := range o.snapshots {
			w.compare(o.name()+"@"+s.name, w.site.volumes, s.data)
		}
	}
	for len(w.objects) > 0 {
		if o := w.objects[0]; o.lun != 0 {
			w.toggleLUN(o)
		} else {
			w.remove(o)
		}
	}
	w.purgeTrash(nil)
}

func TestAnIdleDiskIsServedUnderItsNewNameAtOnce(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	disk := w.create(true)
	w.rename(disk)
	w.write(disk)
	w.verify(disk)
}

func TestANewClientOfAnOpenVolumeGetsItsPresentSize(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	volume := w.create(false)
	w.startGuest(volume)
	w.resize(volume)
	w.verify(volume)
}

func TestFlatteningWaitsForTheMergeOfADeletedSnapshot(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	w := newWorld(t, 1)
	w.clone(w.create(false))
	clone := w.objects[1]
	w.write(clone)
	w.snapshot(clone)
	w.write(clone)
	w.flatten(clone)
	w.verify(clone)
}
