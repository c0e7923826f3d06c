package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// # Deferred deletion
//
// A snapshot that is deleted with deferral is hidden like any other, and its layer stays while it
// has children.
//
// A volume that is deleted with deferral is replaced by a tombstone: a node without data or a
// directory entry, which counts as its own retired state. All files of the volume become retired
// states of the tombstone, so they cannot be opened, do not count in quotas, and are pruned when
// nothing reads from them. The tombstone is deleted with the last of them.
//
// A tombstone's parent is the directory of its volume, so its path follows renames. See
// directories.go for the deletion of that directory.

const (
	// deferralLevel: deletions can be deferred, and copies replace snapshots as parents (BeginCopy,
	// EndCopy, and the fields in usesDeferral).
	deferralLevel = 12
	// DeletedSuffix follows the former name in the name of a tombstone. Part of the format.
	DeletedSuffix = " (deleted)"
)

// KnowsDeferral reports whether all members know deferred deletion and copies of snapshots.
func (v *View) KnowsDeferral() bool { return v.level() >= deferralLevel }

// Outlives reports whether a command would leave data of the volume behind a tombstone.
func (v *View) Outlives(volume uint64, c *fsmpb.RemoveNode) bool { return v.outlives(volume, c) }

func (tx *txn) outlives(volume uint64, c *fsmpb.RemoveNode) bool {
	return tx.isNeeded(volume, c) && tx.trashSeconds(volume, tx.node(volume)) == 0
}

// isNeeded reports whether a command defers the deletion of data that snapshots or clones need.
func (tx *txn) isNeeded(volume uint64, c *fsmpb.RemoveNode) bool {
	return c.KeepSnapshots && len(seen(tx.volumeSnapshots(volume))) > 0 || c.Deferred != 0 && tx.uncloned(volume) != nil
}

// removeDeferred replaces a volume by a tombstone. Like any retired state, its file must be clean.
func (tx *txn) removeDeferred(id uint64, n *fsmpb.Node, c *fsmpb.RemoveNode) (*File, error) {
	if !n.Clean {
		return nil, fmt.Errorf("%s: %w", c.Path, ErrUnclean)
	}
	gone := tx.file(id, n)
	p := gone.Policy // the directories that it was inherited from may be deleted
	tombstone, name := tx.count(lastNodeKey), n.Name
	if n.Trash == nil {
		name += DeletedSuffix
		restrictFormerStates(tx, id, &fsmpb.Trash{Exports: tx.restrictions(gone.Path), Attachments: n.Attachments})
	}
	t := &fsmpb.Node{Parent: n.Parent, Name: name, ChunkSize: n.ChunkSize, Layers: []uint32{FirstLayer}, Clean: true,
		Own:     p.placement(),
		Created: n.Created, ReplacedBy: tombstone, Deleted: max(c.Deferred, 1)}
	if tx.level() >= tenantLevel { // a tenant's clone of a kept snapshot gets the volume's I/O limits
		servingGroup.copy(t.Own, n.Own)
	}
	if n.KeepsName {
		t.KeepsName, t.Posix = true, n.Posix
	}
	tx.putNode(tombstone, t)
	formerInitiatorTable{tx}.add(id, n)
	tx.unlink(n)
	tx.delete(tx.reservations, nodeKey(id))
	n.Removed, n.Creation, n.Labels, n.Backups, n.Trash, n.Unlinked = false, nil, nil, nil, nil, nil
	tx.retire(id, n, tombstone)
	tx.moveRetired(tombstone, t)
	if !c.KeepSnapshots {
		tx.hideAll(tombstone)
	}
	tx.pruneRetired(tombstone)
	return gone, nil
}

// hideAll hides all snapshots of a volume. Unlike a call of hide for each, it takes linear time.
func (tx *txn) hideAll(volume uint64) {
	for _, s := range seen(tx.volumeSnapshots(volume)) {
		s.Deleting, s.Protected = true, false
		tx.putSnapshot(s)
	}
	for _, file := range tx.statesOf(volume) {
		switch parent := tx.parent(tx.node(file)); {
		case tx.copyIn(file) != nil:
			tx.setParents(file, 0, nil)
		case parent == nil || tx.volumeOf(parent.File) != volume:
			tx.setParents(file, 0, seenAs(parent))
		}
	}
}

// Deletion is a deleted volume, or a deleted snapshot of an existing volume, whose data is still
// needed.
type Deletion struct {
	Path      string          // of the volume
	Snapshot  *fsmpb.Snapshot // nil: the volume itself was deleted
	Time      int64           // Unix time
	Allocated uint64          // bytes of the chunks that hold its data
	Clones    []string        // paths of the volumes that read from it
	Kept      [][]byte        // IDs of the snapshots that outlive the volume
}

// Deletions returns the pending deletions at or below a path, ordered by path and time. It leaves
// out snapshots that only their own volume needs, and those that users have never seen.
func (v *View) Deletions(path string) (list []Deletion) {
	listed := map[uint64]bool{}
	v.eachParent(func(s *fsmpb.Snapshot) {
		if s.Deleting && !s.Implicit && v.node(v.volumeOf(s.File)).GetDeleted() == 0 {
			list = v.appendSnapshotDeletion(list, s)
		}
	})
	for _, key := range keysWith(v.retired, nil) {
		if volume := number(key[:8]); !listed[volume] {
			listed[volume] = true
			if n := v.node(volume); n.GetDeleted() != 0 {
				list = append(list, v.volumeDeletion(volume, n))
			}
		}
	}
	list = slices.DeleteFunc(list, func(d Deletion) bool { return !Within(d.Path, path) })
	slices.SortStableFunc(list, func(a, b Deletion) int { return cmp.Or(strings.Compare(a.Path, b.Path), cmp.Compare(a.Time, b.Time)) })
	return list
}

// Within reports whether a path is at or below another one. An empty one stands for the root.
func Within(path, directory string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(directory, "/")+"/")
}

func (v *View) appendSnapshotDeletion(list []Deletion, s *fsmpb.Snapshot) []Deletion {
	clones := v.clonesOf(s)
	if len(clones) == 0 || !v.original(s).Deleting {
		return list
	}
	return append(list, Deletion{Path: v.pathOf(s.File), Snapshot: s, Time: s.Deferred, Allocated: SnapshotBytes(v, s), Clones: clones})
}

func (v *View) volumeDeletion(tombstone uint64, n *fsmpb.Node) Deletion {
	d := Deletion{Path: strings.TrimSuffix(v.pathOf(tombstone), DeletedSuffix), Time: n.Deleted}
	for _, file := range v.statesOf(tombstone) {
		d.Allocated += v.allocated(file)
	}
	for _, s := range v.volumeSnapshots(tombstone) {
		for _, clone := range v.cloneFiles(s) {
			d.Clones = append(d.Clones, v.pathOf(clone))
		}
		if !s.Deleting {
			d.Kept = append(d.Kept, s.Id)
		}
	}
	slices.Sort(d.Clones)
	d.Clones = slices.Compact(d.Clones)
	return d
}

// checkTombstone: a tombstone has a directory and retired states, and no data of its own.
func (v *View) checkTombstone(id uint64, n *fsmpb.Node) error {
	if n.ReplacedBy != id || !v.node(n.Parent).GetDirectory() || len(v.statesOf(id)) < 2 || len(n.Layers) != 1 || v.fileCounts(id).Chunks > 0 {
		return fmt.Errorf("tombstone %d is unreferenced or has data: %v: %w", id, n, ErrCorrupt)
	}
	return nil
}
