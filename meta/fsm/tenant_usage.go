package fsm

import (
	"bytes"
	"fmt"
	"math"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
)

// # Usage of tenants
//
// A quota bounds the top layers of a tenant's volumes, and SnapshotSpace all other layers. The
// metadata does not know how much a layer holds, so each counts the most that it can hold: the
// chunks that its file had when the snapshot was taken. That covers deleted volumes, states before
// a rollback and parents of clones.
//
// A schedule reserves its snapshots at the full size of the volume. The snapshots that it takes
// therefore need no check, and never fail on a limit.

// mergeSlack: layers that wait to be merged away may exceed a limit by this part of it. A tenant
// at its limit can then replace a snapshot at once, but cannot outrun the merges.
const mergeSlack = 4

// TenantUsage is what a tenant uses.
type TenantUsage struct {
	Used    Amounts
	Merging Amounts // deleted, but not yet freed
}

// Add adds amounts, and saturates instead of overflowing.
func (a *Amounts) Add(more Amounts) {
	for r := range a {
		a[r] += min(more[r], math.MaxUint64-a[r])
	}
}

func snapshotAmounts(count, size uint64) Amounts {
	return Amounts{TenantSnapshots: count, SnapshotSpace: size}
}

// TenantUsage adds up what a directory uses. It visits the whole subtree.
func (v *View) TenantUsage(directory *File) (u TenantUsage) {
	addTombstones := func(directory uint64) {
		for _, id := range v.tombstonesIn(directory) {
			v.addLayers(&u, id, v.node(id), nil)
		}
		for _, id := range v.aliasesIn(trashAlias, directory) {
			if n := v.node(id); v.outlivesTrash(id, n) {
				v.addLayers(&u, id, n, nil)
			}
		}
	}
	addTombstones(directory.ID)
	v.walkBelow(directory.ID, true, nil, func(id uint64, n *fsmpb.Node) bool {
		if u.Used[TenantVolumes]++; n.Directory {
			addTombstones(id)
		} else {
			v.addLayers(&u, id, n, nil)
		}
		return true
	})
	for _, e := range v.Exports() {
		if Within(e.Path, directory.Path) {
			u.Used[TenantExports]++
		}
	}
	for _, t := range (taskTable{v.txn}).list(false) {
		if t.Kind == TaskFlatten && Within(t.Path, directory.Path) { // only administrators start the others
			u.Used[TenantTasks]++
		}
	}
	return u
}

// addLayers adds the layers of a volume or tombstone. It assumes that the schedule cannot delete
// the snapshot with the ID pinned.
func (v *View) addLayers(u *TenantUsage, volume uint64, n *fsmpb.Node, pinned []byte) {
	var rotating Amounts
	for _, file := range v.statesOf(volume) {
		if state := v.node(file); state.GetEmptying() {
			u.Merging.Add(snapshotAmounts(0, min(v.fileCounts(file).Chunks*state.ChunkSize, state.Size)))
		}
		for _, s := range v.snapshotsOf(file) {
			switch layer := snapshotAmounts(1, min(s.Size, SnapshotBytes(v, s))); {
			case !v.needed(s):
				u.Merging.Add(layer)
			case n.GetSchedule() != nil && v.expires(s) && !bytes.Equal(s.Id, pinned):
				rotating.Add(layer)
			default:
				u.Used.Add(layer)
			}
		}
	}
	kept := retention(n.GetSchedule())
	u.Used.Add(snapshotAmounts(max(rotating[TenantSnapshots], kept), max(rotating[SnapshotSpace], kept*n.GetSize())))
}

// expires reports whether a schedule will delete a snapshot and so free its layer.
func (v *View) expires(s *fsmpb.Snapshot) bool {
	hasReaders := len(s.Copy) > 0 || len(v.childrenOf(s.Id)) > 0
	return s.Scheduled != 0 && !s.Protected && !s.Deleting && !hasReaders
}

// CostOfSnapshot returns what a snapshot of the volume at a path adds. It is nothing if the
// snapshot with this ID has been taken already.
func (v *View) CostOfSnapshot(path string, id []byte) Amounts {
	if v.snapshot(id) != nil {
		return Amounts{}
	}
	file, _, _ := v.find(path) // the snapshot reports the error
	return snapshotAmounts(1, v.allocated(file))
}

// CostOfChange returns what it adds to give a volume a size and a schedule, and to keep its
// schedule from deleting the snapshot with the ID pinned.
func (v *View) CostOfChange(f *File, size uint64, schedule *fsmpb.Schedule, pinned []byte) (more Amounts) {
	if size > MaxSize || retention(schedule) > MaxScheduled { // the change is invalid
		return more
	}
	changed := proto.CloneOf(f.Node)
	if changed.Size, changed.Schedule = size, schedule; retention(schedule) == 0 {
		return more // the existing snapshots count no more than before
	}
	var before, after TenantUsage
	v.addLayers(&before, f.ID, f.Node, nil)
	v.addLayers(&after, f.ID, changed, pinned)
	for r := range more {
		more[r] = after.Used[r] - min(after.Used[r], before.Used[r])
	}
	if s := v.snapshot(pinned); s != nil && v.expires(s) { // even if the schedule was about to delete it
		more[TenantSnapshots] = max(more[TenantSnapshots], 1)
	}
	return more
}

// CostOfTask returns what a task for a volume adds. It is nothing if the volume has one.
func (v *View) CostOfTask(path string) Amounts {
	if slices.ContainsFunc(taskTable{v.txn}.list(false), func(t *fsmpb.Task) bool { return t.Kind == TaskFlatten && t.Path == path }) {
		return Amounts{}
	}
	return Amounts{TenantTasks: 1}
}

// CostOfExport returns what an export adds. It is nothing if it replaces one.
func (v *View) CostOfExport(name string) Amounts {
	if v.export(name) != nil {
		return Amounts{}
	}
	return Amounts{TenantExports: 1}
}

// CheckTenantLimits returns a TenantError if the tenant at a path cannot use so much more. A tenant
// that exceeds one limit can still use the other resources.
func (v *View) CheckTenantLimits(path string, more Amounts) error {
	if more == (Amounts{}) {
		return nil
	}
	directory, err := v.Lookup(path)
	if err != nil {
		return err
	}
	limits, _ := v.TenantLimits(directory)
	u := v.TenantUsage(directory)
	after := u.Used
	after.Add(more)
	// The snapshot of an empty volume needs space too, since writes can arrive before it is taken.
	grows := func(r TenantResource) bool { return more[r] > 0 || r == SnapshotSpace && more[TenantSnapshots] > 0 }
	for r := range tenantResources {
		if grows(r) && after[r] > limits[r] {
			return limitError(path[1:], r, more[r], u.Used[r], limits[r])
		}
	}
	for r := range tenantResources {
		if grows(r) && u.Merging[r] > limits[r]-after[r]+limits[r]/mergeSlack && limits[r] != metapb.NoLimit {
			return mergingError(v, path[1:])
		}
	}
	return nil
}

func mergingError(v *View, tenant string) error {
	state := "are still being merged; try again shortly"
	if ReviewOf(v).Pending() {
		state = "cannot be merged until the administrator has run accept-recovery"
	}
	return &TenantError{metapb.TenantRefusal_BUSY, fmt.Sprintf("the deleted snapshots of %s %s", tenant, state)}
}

func limitError(tenant string, r TenantResource, more, used, limit uint64) error {
	const raise = ", or ask the administrator to raise the limit"
	const deleteSnapshots = "delete snapshots or clones, shorten schedules" + raise
	figures := fmt.Sprintf("cannot add %d to directory %s, which uses %d of %d", more, tenant, used, limit)
	reason, advice := metapb.TenantRefusal_LIMIT, ""
	switch r {
	case SnapshotSpace:
		figures = fmt.Sprintf("cannot add %d bytes to directory %s, which uses %d bytes of %d bytes", more, tenant, used, limit)
		advice = deleteSnapshots
	case TenantSnapshots:
		advice = deleteSnapshots
	case TenantVolumes:
		advice = "delete volumes or directories" + raise
	case TenantExports:
		advice = "delete exports" + raise
	case TenantTasks:
		if advice = "ask the administrator to raise the limit"; limit > 0 {
			reason, advice = metapb.TenantRefusal_BUSY, "wait for a task to finish"
		}
	}
	return &TenantError{reason, fmt.Sprintf("tenant limit %s exceeded: %s; %s", TenantResourceNames[r], figures, advice)}
}
