package admin

// # Snapshots of backups
//
// A backup reads an unnamed snapshot with the label views.BackupLabel. The snapshot is pending
// until the backup is complete and adds views.BackupVolumeLabel. The newest complete snapshot
// stays, one for each repository, as the base of the next backup. Each backup removes what earlier
// ones have left, so no other state is needed after a crash.
//
// Correctness never depends on these snapshots. A base is used only if a backup in the repository
// names it, and deleting one at any time causes at worst a full read or a failed backup.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

const (
	// baseCandidates is how many of a volume's newest backups are considered as a base.
	baseCandidates = 16
	// overtakenAge is the age at which a pending snapshot is deleted once a later backup is complete.
	overtakenAge = time.Hour
)

// takeGroup takes the snapshots of a group. If that fails, it finds the volumes that are to blame,
// and takes the snapshots of the others. They still count as members, so the group is incomplete.
func (run *backupRun) takeGroup(ctx context.Context, group []*backupItem) {
	formGroup(group)
	err := run.take(ctx, group)
	if err != nil && len(group) > 1 {
		if group = slices.DeleteFunc(slices.Clone(group), func(it *backupItem) bool { return !run.probe(ctx, it) }); len(group) > 0 {
			err = run.take(ctx, group)
		}
	}
	for _, it := range group {
		it.err = err
	}
}

// probe reports whether a snapshot of the volume alone succeeds. If not, it sets the item's error.
func (run *backupRun) probe(ctx context.Context, it *backupItem) bool {
	if it.err = context.Cause(ctx); it.err == nil {
		it.err = run.take(ctx, []*backupItem{it})
	}
	run.discard(it)
	return it.err == nil
}

func (run *backupRun) take(ctx context.Context, group []*backupItem) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	request := &metapb.SnapshotRequest{Description: run.takenNow("backup"), Labels: views.Labels{views.BackupLabel: run.r.ID().String()}}
	for _, it := range group {
		id := uuid.New()
		request.Paths, request.Ids = append(request.Paths, it.file.GetPath()), append(request.Ids, id[:])
	}
	taken, err := run.takeSnapshots(context.WithoutCancel(ctx), request) // the outcome of an interrupted request would be unknown
	if err != nil {
		return err // the next backup removes snapshots that were taken nevertheless
	}
	for i, it := range group {
		it.snapshot, it.taken = taken[i], true
	}
	return nil
}

// discard deletes the snapshot that the run has taken for an item.
func (run *backupRun) discard(it *backupItem) {
	if it.taken {
		run.dropBackupSnapshots(it.snapshot)
		it.snapshot, it.taken = nil, false
	}
}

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

// isDeleted reports whether a snapshot is known to be deleted.
func (run *backupRun) isDeleted(ctx context.Context, s *metapb.Snapshot) bool {
	_, err := run.findSnapshot(ctx, views.UUIDText(s.GetId()))
	return CodeOf(err) == NotFound
}

// backupBase is an earlier backup with its open snapshot.
type backupBase struct {
	backup   *repo.Backup
	snapshot *metapb.Snapshot
	device   *blockstore.Snapshot
}

// findBase returns the newest backup whose snapshot can be compared with the source, or nil. It
// also deletes the snapshots that killed backups have left.
func (run *backupRun) findBase(ctx context.Context, it *backupItem, source *blockstore.Snapshot) (base *backupBase, err error) {
	all, err := run.snapshotsOf(ctx, it.snapshot.GetPath())
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s *metapb.Snapshot) bool { return bytes.Equal(s.GetId(), it.snapshot.GetId()) })
	names := []string{it.name}
	for _, s := range run.ours(all) {
		if former := s.GetLabels()[views.BackupVolumeLabel]; former != "" && !slices.Contains(names, former) {
			names = append(names, former) // the volume was renamed
		}
	}
	for _, name := range names {
		if base == nil && len(all) > 0 {
			if base, err = run.baseAmong(ctx, name, it.file.GetDataGeneration(), all, source); err != nil {
				return nil, err
			}
		}
	}
	others := slices.DeleteFunc(run.ours(all), func(s *metapb.Snapshot) bool { return base != nil && s == base.snapshot })
	run.dropBackupSnapshots(run.stalePending(others, time.Time{})...)
	return base, nil
}

// baseAmong looks for a base among the newest backups of a volume name and data generation.
func (run *backupRun) baseAmong(ctx context.Context, name string, generation uint64, all []*metapb.Snapshot, source *blockstore.Snapshot) (*backupBase, error) {
	count := 0
	for b, err := range run.r.repo.Backups(ctx, name) {
		if err != nil {
			return nil, backupError(err)
		}
		if i := slices.IndexFunc(all, func(s *metapb.Snapshot) bool { return run.isBackupOf(b, s, generation) }); i >= 0 {
			if device := run.openComparable(ctx, all[i], source); device != nil {
				return &backupBase{b, all[i], device}, nil
			}
		}
		if count++; count == baseCandidates {
			break
		}
	}
	return nil, nil
}

// isBackupOf reports whether a backup has the contents of a snapshot of this cluster.
func (run *backupRun) isBackupOf(b *repo.Backup, s *metapb.Snapshot, generation uint64) bool {
	if !bytes.Equal(b.Snapshot[:], s.GetId()) {
		return false
	}
	m, err := metadataOf(b)
	return err == nil && m.ClusterID == run.describer.common.ClusterID && m.File == s.GetFile() && m.Layer == s.GetLayer() &&
		b.Created.Unix() == s.GetCreatedUnix() && m.DataGeneration == generation
}

// openComparable opens a snapshot if the changes from it to the source are known. Otherwise it
// returns nil.
func (run *backupRun) openComparable(ctx context.Context, s *metapb.Snapshot, source *blockstore.Snapshot) *blockstore.Snapshot {
	device, err := run.openSnapshot(ctx, s)
	if err != nil {
		return nil
	}
	if _, err := source.Changed(ctx, device, 0, block.SectorSize, 1); err != nil {
		device.Close()
		return nil
	}
	return device
}

// keep marks the snapshot of a complete backup as the next base, and deletes the earlier ones.
func (run *backupRun) keep(ctx context.Context, it *backupItem) {
	if !it.taken {
		return
	}
	ctx = context.WithoutCancel(ctx)
	labels := views.Labels{views.BackupVolumeLabel: it.name}
	if fsm.CheckLabels(labels) != nil {
		labels[views.BackupVolumeLabel] = ""
	}
	_, err := callMeta(ctx, run.Client, metapb.MetaClient.SetLabels, &metapb.SetLabelsRequest{Snapshot: it.snapshot.GetId(), Set: labels})
	var all []*metapb.Snapshot
	if err == nil {
		all, err = run.snapshotsOf(ctx, it.snapshot.GetPath())
	}
	if err != nil {
		run.notify(Warning, "the next backup of %s may have to read the whole volume: %v", it.name, run.explainSnapshot("keep its snapshot", err))
		return
	}
	complete := slices.DeleteFunc(run.ours(all), isPending)
	run.dropBackupSnapshots(complete[:max(len(complete)-1, 0)]...)
	run.dropBackupSnapshots(run.stalePending(run.ours(all), time.Unix(it.snapshot.GetCreatedUnix(), 0).Add(-overtakenAge))...)
}

// ours returns the snapshots that backups to this repository have taken.
func (run *backupRun) ours(all []*metapb.Snapshot) []*metapb.Snapshot {
	return slices.DeleteFunc(slices.Clone(all), func(s *metapb.Snapshot) bool {
		return !isBackupSnapshot(s) || s.GetLabels()[views.BackupLabel] != run.r.ID().String()
	})
}

// isBackupSnapshot reports whether a backup has taken a snapshot and may delete it. A user can take
// it over by protecting it.
func isBackupSnapshot(s *metapb.Snapshot) bool {
	return s.GetLabels()[views.BackupLabel] != "" && s.GetName() == "" && !s.GetProtected()
}

func isPending(s *metapb.Snapshot) bool {
	_, complete := s.GetLabels()[views.BackupVolumeLabel]
	return !complete
}

// stalePending returns the pending snapshots to delete from a list that begins with the oldest:
// those whose process has ended, and those that were taken before a time. The fate of a process on
// another host is unknown. To bound the number of such snapshots, only two are spared: the oldest,
// whose backup is closest to completion, and the newest.
func (run *backupRun) stalePending(list []*metapb.Snapshot, before time.Time) (stale []*metapb.Snapshot) {
	var unknown []*metapb.Snapshot
	for _, s := range list {
		switch {
		case !isPending(s):
		case run.isAbandoned(s) || time.Unix(s.GetCreatedUnix(), 0).Before(before):
			stale = append(stale, s)
		default:
			unknown = append(unknown, s)
		}
	}
	if len(unknown) > 2 {
		stale = append(stale, unknown[1:len(unknown)-1]...)
	}
	return stale
}

// dropOrphans deletes the snapshots of backups that have outlived their volumes. RemoveVolume
// leaves them if it is interrupted.
func (run *backupRun) dropOrphans(ctx context.Context) {
	page, err := run.SnapshotPage(ctx, "", Filter{Labels: []string{views.BackupLabel}})
	if err != nil {
		return // the next run tries again
	}
	for _, s := range page.Items {
		if !s.Kept {
			continue
		}
		if found, err := run.findSnapshot(ctx, s.UUID); err == nil && isBackupSnapshot(found) {
			run.dropBackupSnapshots(found)
		}
	}
}

// backupSnapshots returns the snapshots that backups keep of a volume, as far as they are known.
func (c *Client) backupSnapshots(ctx context.Context, path string) []*metapb.Snapshot {
	all, _ := c.snapshotsOf(ctx, path) // the caller's own request reports such an error
	return slices.DeleteFunc(all, func(s *metapb.Snapshot) bool { return !isBackupSnapshot(s) })
}

// explainFlatten is Explain for a request to flatten a volume. It names the snapshots of backups
// that are in the way, since the user has not created them.
func (c *Client) explainFlatten(ctx context.Context, path string, err error) error {
	if err = c.Explain("flatten "+path[1:], err); err == nil || errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), fsm.ErrHasSnapshots.Error()) {
		return err
	}
	ids := views.Map(c.backupSnapshots(ctx, path), func(s *metapb.Snapshot) string { return views.UUIDText(s.GetId()) })
	if len(ids) == 0 {
		return err
	}
	return fmt.Errorf("%w\nBackups keep a snapshot of the volume. Delete it with %q; the next backup then reads the whole volume",
		err, "pstorage snapshot delete "+strings.Join(ids, " "))
}
