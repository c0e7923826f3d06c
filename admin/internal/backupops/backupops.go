// Package backupops makes and restores backups of volumes, and decides which backups to delete.
// Package admin offers these operations to users, and backup/repo stores the data.
//
// # DESIGN
//
// The package has four parts:
//
//   - Metadata is what a backup records besides the data. It is part of the repository format.
//   - A Catalog resolves the names of backups, applies retention policies and plans the restore of
//     a whole cluster. It only reads the repository, so it works after the cluster is lost.
//   - A Run takes snapshots, finds the base of each incremental backup, writes the backups and
//     listings, and deletes the snapshots that are no longer needed. It reaches the cluster only
//     through Cluster.
//   - A Restore creates one volume, and a Recovery many of them with their directories, targets,
//     exports and quotas. They reach the cluster only through Destination and Site.
//
// Package admin selects the volumes of a run, and implements the three interfaces.
//
// Errors of the repository and the cluster pass through. The package's own errors match ErrInvalid,
// ErrNotFound, ErrExists, ErrRefused or ErrDamaged, from which admin derives their codes.
package backupops

import (
	"context"

	"pstorage/admin/views"
	"pstorage/backup"
	"pstorage/blockstore"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// Cluster is what a Run needs from a cluster. Its errors are ready to be shown to the user.
type Cluster interface {
	// Lookup returns a volume or directory. what is the subject of its error.
	Lookup(ctx context.Context, what string, request *metapb.LookupRequest) (*metapb.FileInfo, error)
	// OwnTenantLimits returns the limits that a directory itself sets. It returns nil with an error.
	OwnTenantLimits(ctx context.Context, directory string) (map[string]uint64, error)
	// Target returns an iSCSI target.
	Target(ctx context.Context, iqn string) (*targetpb.Target, error)
	// TakeSnapshots takes snapshots at one moment, with a description that names this process.
	TakeSnapshots(ctx context.Context, request *metapb.SnapshotRequest) ([]*metapb.Snapshot, error)
	// Capture is TakeSnapshots for whole trees. It also returns their entries.
	Capture(ctx context.Context, request *metapb.CaptureRequest) (*metapb.CaptureReply, error)
	// SnapshotsBeside lists the snapshots of a snapshot's volume that are not being deleted, oldest
	// first, whatever its name is now. It returns only that snapshot if the volume was deleted.
	SnapshotsBeside(ctx context.Context, s *metapb.Snapshot) ([]*metapb.Snapshot, error)
	// KeepSnapshot adds labels to a snapshot, and then returns SnapshotsBeside it.
	KeepSnapshot(ctx context.Context, s *metapb.Snapshot, labels views.Labels) ([]*metapb.Snapshot, error)
	// DropSnapshots deletes snapshots, and only warns of failures.
	DropSnapshots(list ...*metapb.Snapshot)
	// IsDeleted reports whether a snapshot is known to be deleted.
	IsDeleted(ctx context.Context, s *metapb.Snapshot) bool
	// IsAbandoned reports whether the process that took a snapshot is known to have ended.
	IsAbandoned(s *metapb.Snapshot) bool
	// OpenSnapshot opens a snapshot for reading. The caller closes it.
	OpenSnapshot(ctx context.Context, s *metapb.Snapshot) (*blockstore.Snapshot, error)
	// Changed returns a function that compares two snapshots of a volume.
	Changed(s, since *blockstore.Snapshot) backup.Changed
	// WarnIfDiverged warns the user if the replicas of a volume differ.
	WarnIfDiverged(ctx context.Context, path string)
	// Warnf warns the user.
	Warnf(format string, args ...any)
}
