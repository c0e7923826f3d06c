package fsm

import (
	"bytes"
	"encoding/hex"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/mirrorpb"
)

// # System snapshots
//
// Backups and mirrors take snapshots that no user has asked for. These must not change how their
// source behaves, so they keep nobody from deleting, replacing or importing into it. One that is
// still being read outlives its volume, and its reader deletes it afterwards.

// isSystem is IsSystemSnapshot from the level at which all members know system snapshots.
func (tx *txn) isSystem(s *fsmpb.Snapshot) bool {
	return metapb.IsSystemSnapshot(s) && tx.level() >= fileBackupLevel
}

// hasUserSnapshots reports whether a volume has snapshots that a user would miss.
func (tx *txn) hasUserSnapshots(volume uint64) bool {
	return slices.ContainsFunc(seen(tx.volumeSnapshots(volume)), func(s *fsmpb.Snapshot) bool { return !tx.isSystem(s) })
}

// isBeingRead reports whether a backup or a mirror has not finished with its snapshot.
func (tx *txn) isBeingRead(s *fsmpb.Snapshot) bool {
	_, complete := s.Labels[metapb.BackupVolumeLabel]
	return !s.Deleting && tx.isSystem(s) && metapb.IsBackupSnapshot(s) && !complete || tx.isBeingMirrored(s)
}

// isBeingMirrored reports whether a snapshot belongs to a point that the peer may still lack.
func (tx *txn) isBeingMirrored(s *fsmpb.Snapshot) bool {
	id, err := hex.DecodeString(s.Labels[metapb.MirrorLabel])
	return err == nil && !s.Deleting && metapb.IsMirrorSnapshot(s) && hasPointNamed(tx.mirror(id).GetUnsent(), s.Name)
}

// outlivesVolume reports whether any deletion of a volume keeps the data of a snapshot. A long
// transfer must not start over, and a drill must not restrict its source.
func (tx *txn) outlivesVolume(n *fsmpb.Node, s *fsmpb.Snapshot) bool {
	return tx.level() >= mirrorTreeLevel && n.GetClean() && n.ReplacedBy == 0 && metapb.IsMirrorSnapshot(s) && (tx.isBeingMirrored(s) || tx.cloned(s) != nil)
}

// deleteUnnamed deletes what a mount has removed or replaced, or the trash has purged. Unlike the
// deletion of a volume by its name, this also lets a backup finish. now is a Unix time, or 0.
func (tx *txn) deleteUnnamed(id uint64, n *fsmpb.Node, now int64) {
	if !n.Directory && n.Clean && slices.ContainsFunc(tx.volumeSnapshots(id), tx.isBeingRead) {
		tx.deleteExcept(id, n, now, tx.isBeingRead)
	} else {
		tx.forgetVolume(id, n)
	}
}

// deleteExcept replaces a clean volume by a tombstone that has only some of its snapshots.
func (tx *txn) deleteExcept(id uint64, n *fsmpb.Node, now int64, stays func(*fsmpb.Snapshot) bool) {
	for _, s := range seen(tx.volumeSnapshots(id)) {
		if !stays(s) {
			tx.hide(tx.snapshot(s.Id)) // read again, since hiding another one may have changed its parent
		}
	}
	if _, err := tx.removeDeferred(id, n, &fsmpb.RemoveNode{Deferred: now, KeepSnapshots: true}); err != nil {
		tx.fail(err)
	}
}

// isDeletableOnClose reports whether a client holds a file of which only the snapshots of mirrors
// have clones. Its deletion is then checked again when the client closes it.
func (tx *txn) isDeletableOnClose(id uint64, n *fsmpb.Node, client []byte) bool {
	holds := len(client) > 0 && bytes.Equal(n.Holder.GetId(), client)
	return holds && tx.level() >= mirrorTreeLevel && !slices.ContainsFunc(tx.volumeSnapshots(id), func(s *fsmpb.Snapshot) bool {
		return !metapb.IsMirrorSnapshot(s) && tx.cloned(s) != nil
	})
}

// AwaitsFlatten reports whether a mirror has a clone that has lost all of its snapshots, which are
// still being merged. That is how flattening begins, and a new snapshot would set it back.
func (v *View) AwaitsFlatten(m *mirrorpb.Mirror) bool {
	return slices.ContainsFunc(v.mirrorEntries(m), func(e TreeEntry) bool {
		if len(e.Node.ParentSnapshot) == 0 {
			return false
		}
		all := v.snapshotsOf(e.ID)
		return slices.ContainsFunc(all, func(s *fsmpb.Snapshot) bool { return metapb.IsMirrorSnapshot(s) }) && !slices.ContainsFunc(all, v.needed)
	})
}
