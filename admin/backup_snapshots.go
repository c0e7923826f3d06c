package admin

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// dropBackupSnapshots deletes snapshots, even after the operation was canceled or if they have
// clones. Failures are only reported, since the next backup tries again.
func (c *Client) dropBackupSnapshots(list ...*metapb.Snapshot) {
	for _, s := range list {
		ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
		_, err := callMeta(ctx, c, metapb.MetaClient.DeleteSnapshot, &metapb.DeleteSnapshotRequest{Id: s.GetId(), Defer: len(s.GetClones()) > 0})
		cancel()
		if err = c.explainSnapshot("delete snapshot "+views.NewSnapshot(s).At(), err); err != nil && CodeOf(err) != NotFound {
			c.notify(Warning, "%v", err)
		}
	}
}

func (c *Client) snapshotsOf(ctx context.Context, path string) ([]*metapb.Snapshot, error) {
	reply, err := callMeta(ctx, c, metapb.MetaClient.ListSnapshots, &metapb.ListSnapshotsRequest{Path: path})
	return slices.DeleteFunc(reply.GetSnapshots(), (*metapb.Snapshot).GetDeleting), c.explainSnapshot("list snapshots", err)
}

// dropOrphans deletes the snapshots of backups that have outlived their volumes. RemoveVolume
// leaves them if it is interrupted.
func (run *backupRun) dropOrphans(ctx context.Context, cluster backupCluster) {
	page, err := run.SnapshotPage(ctx, "", Filter{Labels: []string{views.BackupLabel}})
	if err != nil {
		return // the next run tries again
	}
	for _, s := range page.Items {
		if !s.Kept {
			continue
		}
		if found, err := run.findSnapshot(ctx, s.UUID); err == nil && metapb.IsBackupSnapshot(found) && !backupops.IsInUse(cluster, found) {
			run.dropBackupSnapshots(found)
		}
	}
}

// backupSnapshots returns the snapshots that backups keep of a volume, as far as they are known.
func (c *Client) backupSnapshots(ctx context.Context, path string) []*metapb.Snapshot {
	all, _ := c.snapshotsOf(ctx, path) // the caller's own request reports such an error
	return slices.DeleteFunc(all, func(s *metapb.Snapshot) bool { return !metapb.IsBackupSnapshot(s) })
}

// explainFlatten is Explain for a request to flatten a volume. It names the snapshots of backups
// that are in the way, since the user has not created them.
func (c *Client) explainFlatten(ctx context.Context, path string, err error) error {
	if err = c.Explain("flatten "+path[1:], err); !errors.Is(err, fsm.ErrHasSnapshots) {
		return err
	}
	ids := views.Map(c.backupSnapshots(ctx, path), func(s *metapb.Snapshot) string { return views.UUIDText(s.GetId()) })
	if len(ids) == 0 {
		return err
	}
	return fmt.Errorf("%w\nBackups keep a snapshot of the volume. Delete it with %q; the next backup then reads the whole volume",
		err, "pstorage snapshot delete "+strings.Join(ids, " "))
}
