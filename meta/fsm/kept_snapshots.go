package fsm

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
)

// # Snapshots of files that have lost their names
//
// Programs replace a file by deleting it and creating another, and know nothing of its snapshots.
// So a file that loses its name through the file interface keeps them, unless the trash keeps the
// whole file. It passes through the trash, which waits until it is closed and clean, and becomes a
// tombstone. Such snapshots are also found by the former name (Node.keeps_name). A new file of that
// name does not inherit them: it may have another owner, and snapshots of the same names.

// KeptSnapshotLevel is the level at which files keep their snapshots when they lose their names.
const KeptSnapshotLevel = 15

// KeptSnapshots are the snapshots of files that have lost their names.
type KeptSnapshots struct{ tx *txn }

// KeptSnapshotsOf returns the kept snapshots of a state.
func KeptSnapshotsOf(v *View) KeptSnapshots { return KeptSnapshots{v.txn} }

// trashRecord is txn.trashRecord for a file that loses its name. It marks the node if the snapshots
// outlive it.
func (k KeptSnapshots) trashRecord(id uint64, n *fsmpb.Node, c *fsmpb.RemoveName) *fsmpb.Trash {
	tx := k.tx
	t := tx.trashRecord(id, n)
	if tx.level() < KeptSnapshotLevel || t.GetSeconds() > 0 && !c.KeepSnapshots || !tx.hasUserSnapshots(id) {
		return t
	}
	if t == nil {
		t = newTrashRecord(tx, id, n, 0)
	}
	t.KeepSnapshots, n.KeepsName, n.Posix = true, true, PosixOf(n)
	tx.putNode(id, n)
	return t
}

// outlivesFile is false for the snapshots that only served the next backup or transfer of the file.
func (k KeptSnapshots) outlivesFile(s *fsmpb.Snapshot) bool {
	return !k.tx.isSystem(s) || s.Protected || k.tx.isBeingRead(s)
}

// FileOf returns the former path and the node of the deleted file of a snapshot. The node is nil if
// the snapshot is not found by that path.
func (k KeptSnapshots) FileOf(s *fsmpb.Snapshot) (string, *fsmpb.Node) {
	id := k.tx.volumeOf(s.File)
	if n := k.tx.node(id); n.GetKeepsName() && IsDeleted(n) {
		return strings.TrimSuffix(k.tx.pathOf(id), DeletedSuffix), n
	}
	return "", nil
}

// At returns the readable snapshots of the files that have had a path, the oldest first.
func (k KeptSnapshots) At(file string) (all []*fsmpb.Snapshot) {
	directory, _, err := k.tx.find(path.Dir(file))
	if err != nil {
		return nil
	}
	for _, id := range slices.Concat(k.tx.tombstonesIn(directory), k.tx.aliasesIn(trashAlias, directory)) {
		if n := k.tx.node(id); n.KeepsName && n.Name == path.Base(file)+DeletedSuffix {
			all = append(all, shown(k.tx.volumeSnapshots(id))...)
		}
	}
	slices.SortStableFunc(all, func(a, b *fsmpb.Snapshot) int {
		return cmp.Or(cmp.Compare(a.Created, b.Created), cmp.Compare(a.File, b.File))
	})
	return all
}

// Named returns the newest snapshot of At that has a name or UUID, or nil.
func (k KeptSnapshots) Named(file, name string) *fsmpb.Snapshot {
	for _, s := range slices.Backward(k.At(file)) {
		if SnapshotLabel(s) == name || snapshotName(s.Id) == name {
			return s
		}
	}
	return nil
}

// restore gives the former name to a clone of a kept snapshot. It replaces the file that has the
// name by now, whose own snapshots are kept in turn.
func (k KeptSnapshots) restore(c *fsmpb.SwitchSnapshot) (*File, error) {
	tx := k.tx
	s, err := tx.liveSnapshot(c.Id)
	if err != nil {
		return nil, err
	}
	name, deleted := k.FileOf(s)
	if deleted == nil { // it was restored from the trash
		return nil, fmt.Errorf("snapshot %s: %w", SnapshotLabel(s), ErrRevision)
	}
	present, n, _ := tx.entry(deleted.Parent, path.Base(name), 0)
	if present != c.File {
		return nil, fmt.Errorf("%s: %w", name, ErrRevision)
	}
	removal, freed := &fsmpb.RemoveName{Epoch: c.Epoch, Now: c.Restored, KeepSnapshots: true}, uint64(0)
	if n != nil {
		if err := tx.removable(present, n, removal); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		freed = charged(n)
	}
	// The clone is created under another name, since only that step can still fail.
	tx.recount(deleted.Parent, freed, 0)
	f, err := tx.clone(&fsmpb.CloneNode{Snapshot: s.Id, Path: path.Join(path.Dir(name), snapshotName(s.Id)+"@"), Created: c.Restored / int64(time.Second)})
	tx.recount(deleted.Parent, 0, freed)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if n != nil {
		tx.unname(present, n, removal)
	}
	if f.Node.Posix = proto.CloneOf(deleted.Posix); IsFile(tx.node(s.File)) {
		f.Node.Token = restoredToken
	}
	tx.move(f.ID, f.Node, deleted.Parent, path.Base(name))
	tx.touch(deleted.Parent, c.Restored)
	countDiskRollback(tx, deleted.Parent)
	return tx.file(f.ID, f.Node), nil
}
