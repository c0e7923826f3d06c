package metapb

// The marks of the snapshots that mirrors take.
const (
	// MirrorDescription is the description of a snapshot that a mirror deletes when it no longer
	// needs it.
	MirrorDescription = "taken for mirroring"
	// MirrorLabel has the mirror's ID, unless a site runs an earlier release.
	MirrorLabel = "pstorage.io/mirror"
	// DivergedPrefix begins the description of a snapshot that keeps the writes of a split brain.
	DivergedPrefix = "writes that mirror "
)

// SnapshotMarks is what the stored and the listed form of a snapshot have in common.
type SnapshotMarks interface {
	GetName() string
	GetDescription() string
	GetLabels() map[string]string
	GetProtected() bool
}

// IsBackupSnapshot reports whether only backups use a snapshot.
func IsBackupSnapshot(s SnapshotMarks) bool {
	return s.GetLabels()[BackupLabel] != "" && s.GetName() == "" && !s.GetProtected()
}

// IsMirrorSnapshot reports whether only the mirror in its MirrorLabel uses a snapshot.
func IsMirrorSnapshot(s SnapshotMarks) bool {
	return s.GetLabels()[MirrorLabel] != "" && s.GetDescription() == MirrorDescription && !s.GetProtected()
}

// IsSystemSnapshot reports whether only a backup or a mirror uses a snapshot, and can do without
// it. A user can take such a snapshot over by protecting it.
func IsSystemSnapshot(s SnapshotMarks) bool { return IsBackupSnapshot(s) || IsMirrorSnapshot(s) }
