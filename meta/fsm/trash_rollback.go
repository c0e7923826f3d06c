package fsm

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// A rollback keeps the state that it replaces as an implicit snapshot, with an empty clone in the
// trash. Nothing is copied. Restoring that clone yields a separate volume. Undoing the rollback is
// another rollback, to the clone's parent.

// checkKeepState fails if a volume cannot have another snapshot with a clone.
func (tx *txn) checkKeepState(file uint64, n *fsmpb.Node) error {
	switch {
	case tx.depth(file) >= MaxParents:
		return fmt.Errorf("%s: %w", tx.pathOf(file), ErrTooDeep)
	case len(n.Layers) > MaxSnapshots:
		return fmt.Errorf("the trash cannot keep the present state of %s, which has the maximum of %d snapshots; delete one, or set trash=off: %w",
			tx.pathOf(file), MaxSnapshots, ErrTooMany)
	}
	return nil
}

// keepState puts the present state of a clean file in the trash.
func (tx *txn) keepState(file uint64, n *fsmpb.Node, seconds uint32) {
	id := tx.count(lastNodeKey)
	sum := sha256.Sum256(slices.Concat(tx.cluster.Get(idKey), lastTrashKey, nodeKey(id)))
	hidden := &fsmpb.Snapshot{Id: sum[:SnapshotIDSize], Layer: n.Layers[len(n.Layers)-1], Created: tx.command.GetMoment().GetUnix(), Implicit: true}
	s := tx.take(&fsmpb.TakeSnapshot{File: file, Snapshot: hidden, Idle: true}, n)
	clone := &fsmpb.Node{Parent: n.Parent, Own: n.Own, ChunkSize: n.ChunkSize, Size: s.Size, Layers: []uint32{FirstLayer}, Clean: true,
		Created: s.Created, ParentSnapshot: s.Id, Posix: n.Posix, Initiators: tx.nobodyKnows()}
	if IsFile(n) {
		clone.Token = restoredToken
	}
	t := &fsmpb.Trash{Reason: fsmpb.Trash_ROLLED_BACK, Seconds: seconds, Name: n.Name, Own: n.Own, Allocated: tx.allocated(file),
		Exports: tx.restrictions(tx.pathOf(file)), Target: n.Target}
	tx.putTrashed(id, clone, t, tx.policy(file, n))
}

// rolledBackVolume returns the volume whose former state an entry is, or 0 and nil.
func (tx *txn) rolledBackVolume(n *fsmpb.Node) (uint64, *fsmpb.Node) {
	if n.Trash.Reason != fsmpb.Trash_ROLLED_BACK {
		return 0, nil
	}
	id := tx.parentVolume(n)
	if volume := tx.node(id); volume != nil && volume.Deleted == 0 {
		return id, volume
	}
	return 0, nil
}

// formerStateLevel: a deleted volume passes its restrictions on to the entries of its rollbacks.
const formerStateLevel = 14

// restrictFormerStates gives the entries of a volume's rollbacks the restrictions and attachments
// with which the volume is deleted. Those can be newer than the rollbacks, and the entries can
// outlive the volume's own record.
func restrictFormerStates(tx *txn, volume uint64, t *fsmpb.Trash) {
	restricted := len(t.Exports) > 0 || t.Target != ""
	if tx.level() < formerStateLevel || !restricted && t.Attachments == nil {
		return
	}
	for _, s := range tx.volumeSnapshots(volume) {
		for _, file := range tx.cloneFiles(s) {
			n := tx.node(file)
			if n.GetTrash().GetReason() != fsmpb.Trash_ROLLED_BACK {
				continue
			}
			if restricted {
				n.Trash.Exports, n.Trash.Target = t.Exports, t.Target
			}
			n.Trash.Attachments = t.Attachments
			tx.putNode(file, n)
		}
	}
}

// inPlace returns the volume whose former state an entry is, if it is still in the entry's
// directory.
func (tx *txn) inPlace(n *fsmpb.Node) uint64 {
	id, volume := tx.rolledBackVolume(n)
	if id == 0 || !isLinked(volume) || volume.Parent != n.Parent || len(n.Trash.Directories) > 0 {
		return 0
	}
	return id
}

// undoRollback gives a volume the state of an entry. The present state takes the entry's place,
// even if the trash has been turned off since.
func (tx *txn) undoRollback(id uint64, n *fsmpb.Node, seen *fsmpb.VolumeEpoch) (*File, error) {
	if tx.inPlace(n) != seen.File || seen.File == 0 {
		return nil, fmt.Errorf("%s: %w", tx.formerPath(n), ErrConflict)
	}
	c := &fsmpb.SwitchSnapshot{Id: n.ParentSnapshot, File: seen.File, Epoch: seen.Epoch}
	s, old, err := tx.checkSwitchTo(tx.parent(n), c)
	if err = cmp.Or(tx.checkMirrorSwitch(c), err); err != nil {
		return nil, err
	}
	f, err := tx.replaceState(c, s, old, cmp.Or(tx.trashSeconds(c.File, old), n.Trash.Seconds))
	if err == nil {
		tx.forgetVolume(id, n)
	}
	return f, err
}
