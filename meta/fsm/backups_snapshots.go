package fsm

import (
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// # Snapshots of backups
//
// A backup must not change how its source behaves. Its snapshots therefore do not keep a mount
// from deleting or replacing a file. If a backup is still reading one, the snapshot outlives the
// file, and the backup deletes it afterwards.

// Labels of the snapshots that backups take. Part of the format.
const (
	// BackupLabel has the ID of the repository.
	BackupLabel = "pstorage.io/backup"
	// BackupVolumeLabel is added when the backup is complete.
	BackupVolumeLabel = "pstorage.io/backup-volume"
)

// isBackupSnapshot reports whether only backups use a snapshot. A user can take it over by
// protecting it.
func isBackupSnapshot(s *fsmpb.Snapshot) bool {
	return s.Labels[BackupLabel] != "" && s.Name == "" && !s.Protected
}

// hasUserSnapshots reports whether a volume has snapshots that a user would miss.
func (tx *txn) hasUserSnapshots(volume uint64) bool {
	return slices.ContainsFunc(seen(tx.volumeSnapshots(volume)), func(s *fsmpb.Snapshot) bool {
		return !isBackupSnapshot(s) && !isMirrorSnapshot(s) || tx.level() < fileBackupLevel
	})
}

func isBeingBackedUp(s *fsmpb.Snapshot) bool {
	_, complete := s.Labels[BackupVolumeLabel]
	return !s.Deleting && isBackupSnapshot(s) && !complete
}

// deleteUnnamed deletes what a mount has removed or replaced. now is a Unix time, or 0.
func (tx *txn) deleteUnnamed(id uint64, n *fsmpb.Node, now int64) {
	if n.Directory || !n.Clean || tx.level() < fileBackupLevel || !slices.ContainsFunc(tx.volumeSnapshots(id), isBeingBackedUp) {
		tx.forgetVolume(id, n)
		return
	}
	for _, s := range seen(tx.volumeSnapshots(id)) {
		if !isBeingBackedUp(s) {
			tx.hide(tx.snapshot(s.Id)) // read again, since hiding another one may have changed its parent
		}
	}
	if _, err := tx.removeDeferred(id, n, &fsmpb.RemoveNode{Deferred: now, KeepSnapshots: true}); err != nil {
		tx.fail(err)
	}
}
