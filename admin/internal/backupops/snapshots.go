package backupops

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
	"slices"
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
	// orphanAge is the age at which the remains of an unfinished backup of a directory are deleted.
	orphanAge = 24 * time.Hour
)

// takeGroup takes the snapshots of a group. If that fails, it finds the volumes that are to blame,
// and takes the snapshots of the others. They still count as members, so the group is incomplete.
func (run *Run) takeGroup(ctx context.Context, group []*Item) {
	formGroup(group)
	err := run.take(ctx, group)
	if err != nil && len(group) > 1 {
		if group = slices.DeleteFunc(slices.Clone(group), func(it *Item) bool { return !run.probe(ctx, it) }); len(group) > 0 {
			err = run.take(ctx, group)
		}
	}
	for _, it := range group {
		it.Err = err
	}
}

// probe reports whether a snapshot of the volume alone succeeds. If not, it sets the item's error.
func (run *Run) probe(ctx context.Context, it *Item) bool {
	if it.Err = context.Cause(ctx); it.Err == nil {
		it.Err = run.take(ctx, []*Item{it})
	}
	run.Discard(it)
	return it.Err == nil
}

func (run *Run) take(ctx context.Context, group []*Item) error {
	if err := context.Cause(ctx); err != nil {
		return err
	}
	request := &metapb.SnapshotRequest{Labels: run.labels()}
	for _, it := range group {
		id := uuid.New()
		request.Paths, request.Ids = append(request.Paths, it.File.GetPath()), append(request.Ids, id[:])
	}
	taken, err := run.cluster.TakeSnapshots(context.WithoutCancel(ctx), request) // the outcome of an interrupted request would be unknown
	if err != nil {
		return err // the next backup removes snapshots that were taken nevertheless
	}
	for i, it := range group {
		it.Snapshot, it.taken = taken[i], true
	}
	return nil
}

// labels returns the labels of the run's new snapshots.
func (run *Run) labels() views.Labels { return views.Labels{views.BackupLabel: run.repo.ID().String()} }

// Discard deletes the snapshot that the run has taken for an item.
func (run *Run) Discard(it *Item) {
	if it.taken {
		run.cluster.DropSnapshots(it.Snapshot)
		it.Snapshot, it.taken = nil, false
	}
}

// backupBase is an earlier backup with its open snapshot.
type backupBase struct {
	backup   *repo.Backup
	snapshot *metapb.Snapshot
	device   *blockstore.Snapshot
}

// findBase returns the newest backup whose snapshot can be compared with the source, or nil. It
// also deletes the snapshots that killed backups have left.
func (run *Run) findBase(ctx context.Context, it *Item, source *blockstore.Snapshot) (base *backupBase, err error) {
	all, err := run.cluster.SnapshotsBeside(ctx, it.Snapshot)
	if err != nil {
		return nil, err
	}
	all = slices.DeleteFunc(all, func(s *metapb.Snapshot) bool { return bytes.Equal(s.GetId(), it.Snapshot.GetId()) })
	names := []string{it.Name}
	for _, s := range run.ours(all) {
		if former := s.GetLabels()[views.BackupVolumeLabel]; former != "" && !slices.Contains(names, former) {
			names = append(names, former) // the volume was renamed
		}
	}
	for _, name := range names {
		if base == nil && len(all) > 0 {
			if base, err = run.baseAmong(ctx, name, it.File.GetDataGeneration(), all, source); err != nil {
				return nil, err
			}
		}
	}
	others := slices.DeleteFunc(run.ours(all), func(s *metapb.Snapshot) bool { return base != nil && s == base.snapshot })
	run.cluster.DropSnapshots(run.stalePending(others, time.Time{})...)
	return base, nil
}

// baseAmong looks for a base among the newest backups of a volume name and data generation.
func (run *Run) baseAmong(ctx context.Context, name string, generation uint64, all []*metapb.Snapshot, source *blockstore.Snapshot) (*backupBase, error) {
	count := 0
	for b, err := range run.repo.Backups(ctx, name) {
		if err != nil {
			return nil, err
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
func (run *Run) isBackupOf(b *repo.Backup, s *metapb.Snapshot, generation uint64) bool {
	if !bytes.Equal(b.Snapshot[:], s.GetId()) {
		return false
	}
	m, err := MetadataOf(b)
	return err == nil && m.ClusterID == run.describer.common.ClusterID && m.File == s.GetFile() && m.Layer == s.GetLayer() &&
		b.Created.Unix() == s.GetCreatedUnix() && m.DataGeneration == generation
}

// openComparable opens a snapshot if the changes from it to the source are known. Otherwise it
// returns nil.
func (run *Run) openComparable(ctx context.Context, s *metapb.Snapshot, source *blockstore.Snapshot) *blockstore.Snapshot {
	device, err := run.cluster.OpenSnapshot(ctx, s)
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
func (run *Run) keep(ctx context.Context, it *Item) {
	if !it.taken {
		return
	}
	ctx = context.WithoutCancel(ctx)
	labels := views.Labels{views.BackupVolumeLabel: it.Name}
	if fsm.CheckLabels(labels) != nil {
		labels[views.BackupVolumeLabel] = ""
	}
	all, err := run.cluster.KeepSnapshot(ctx, it.Snapshot, labels)
	if err != nil {
		run.cluster.Warnf("the next backup of %s may have to read the whole volume: %v", it.Name, err)
		return
	}
	if slices.ContainsFunc(all, (*metapb.Snapshot).GetVolumeDeleted) {
		run.Discard(it)
		return
	}
	complete := slices.DeleteFunc(run.ours(all), isPending)
	run.cluster.DropSnapshots(complete[:max(len(complete)-1, 0)]...)
	run.cluster.DropSnapshots(run.stalePending(run.ours(all), time.Unix(it.Snapshot.GetCreatedUnix(), 0).Add(-overtakenAge))...)
}

// ours returns the snapshots that backups to this repository have taken.
func (run *Run) ours(all []*metapb.Snapshot) []*metapb.Snapshot {
	return slices.DeleteFunc(slices.Clone(all), func(s *metapb.Snapshot) bool {
		return !metapb.IsBackupSnapshot(s) || s.GetLabels()[views.BackupLabel] != run.repo.ID().String()
	})
}

// IsInUse reports whether a backup on any host may still be reading a snapshot whose file was
// deleted.
func IsInUse(c Cluster, s *metapb.Snapshot) bool {
	return isPending(s) && !c.IsAbandoned(s) && time.Since(time.Unix(s.GetCreatedUnix(), 0)).Abs() < orphanAge
}

func isPending(s *metapb.Snapshot) bool {
	_, complete := s.GetLabels()[views.BackupVolumeLabel]
	return !complete
}

// stalePending returns the pending snapshots to delete from a list that begins with the oldest:
// those whose process has ended, and those that were taken before a time. The fate of a process on
// another host is unknown. To bound the number of such snapshots, only two are spared: the oldest,
// whose backup is closest to completion, and the newest.
func (run *Run) stalePending(list []*metapb.Snapshot, before time.Time) (stale []*metapb.Snapshot) {
	var unknown []*metapb.Snapshot
	for _, s := range list {
		switch {
		case !isPending(s):
		case run.cluster.IsAbandoned(s) || time.Unix(s.GetCreatedUnix(), 0).Before(before):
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

// groupExisting assigns groups to the snapshots that the user has named. Snapshots that were taken
// together have the same name and time.
func groupExisting(items []*Item) {
	for _, it := range items {
		if it.Snapshot == nil || it.groupSize > 0 {
			continue
		}
		formGroup(slices.DeleteFunc(slices.Clone(items), func(other *Item) bool {
			s := other.Snapshot
			return s == nil || s.GetName() != it.Snapshot.GetName() || s.GetCreatedUnix() != it.Snapshot.GetCreatedUnix()
		}))
	}
}

func formGroup(members []*Item) {
	id := repo.ID(uuid.New())
	for _, it := range members {
		it.group, it.groupSize = id, len(members)
	}
}
