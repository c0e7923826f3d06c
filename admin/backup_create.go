package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/internal/stall"
)

// maxStoreFailures is after how many consecutive volumes a run gives up on an unavailable store.
const maxStoreFailures = 3

// CreateBackupOptions are the options of CreateBackups.
type CreateBackupOptions struct {
	Labels   []string             // as KEY[=VALUE]; only volumes that have all of them are selected
	Schedule string               // name of the schedule that makes the backups; empty: none
	Progress func(BackupProgress) // must not block; may be nil
	Done     func(BackupResult)   // called after each volume; may be nil

	scheduleID uint64
	extra      []string // see backupops.Origin
	filesOnly  bool     // a directory selects only its files, and the volumes beside them
	paths      bool     // no name is a snapshot, even if it contains an @
}

// BackupResult is the outcome for one volume.
type BackupResult struct {
	Volume string
	UUID   string       // of the volume; empty: it was not found
	Backup views.Backup // if Err is nil
	Err    error
}

// CreateBackups backs up volumes at one moment. A name is a volume, a snapshot (VOLUME@NAME) or a
// directory with everything below it. With labels, no names stand for the whole cluster. A
// directory that has files, links or owners gets a backup of its own, whose name ends with a slash.
//
// It reads only the changes since an earlier backup whose snapshot still exists, and keeps the new
// snapshot for that purpose. If a volume fails, the others are still backed up. The error then
// summarizes the failures among the results.
func (c *Client) CreateBackups(ctx context.Context, r *Repository, names []string, o CreateBackupOptions) ([]BackupResult, error) {
	if r == nil {
		return nil, errMissing("repository")
	}
	selection, err := c.selectBackups(ctx, names, o)
	if err != nil {
		return nil, err
	}
	origin, err := c.backupOrigin(ctx, o.Schedule)
	if err != nil {
		return nil, err
	}
	origin.ScheduleID, origin.Extra = o.scheduleID, o.extra
	if o.Schedule != "" && o.scheduleID == 0 {
		status, _, _ := c.backupSchedule(ctx, o.Schedule) // without an ID, the backups only stay longer
		origin.ScheduleID = status.GetSchedule().GetId()
	}
	blocks, err := c.BlockClient()
	if err != nil {
		return nil, err
	}
	defer blocks.Close()
	cluster := backupCluster{&transfer{Client: c}, blocks}
	run := &backupRun{Client: c, r: r, o: o, ops: backupops.NewRun(cluster, origin, r.repo, r.reads)}
	defer run.dropOrphans(ctx, cluster)

	if run.items = run.ops.TakeSnapshots(ctx, selection); len(run.items) == 0 {
		return nil, errNothingSelected
	}
	return run.backUpAll(ctx)
}

// backupRun is one call of CreateBackups.
type backupRun struct {
	*Client
	r     *Repository
	o     CreateBackupOptions
	items []*backupops.Item
	ops   *backupops.Run
}

func (run *backupRun) backUpAll(ctx context.Context) (results []BackupResult, _ error) {
	var failures []error
	storeFailures := 0
	for index, it := range run.items {
		stall.Progress(ctx)
		result := BackupResult{Volume: it.Name, UUID: it.UUID(), Err: it.Err}
		switch {
		case result.Err != nil:
		case ctx.Err() != nil:
			result.Err = context.Cause(ctx)
		case storeFailures == maxStoreFailures:
			result.Err = backupError(objects.ErrUnavailable)
		default:
			result.Backup, result.Err = run.backUp(ctx, it, index)
			if storeFailures++; !errors.Is(result.Err, objects.ErrUnavailable) {
				storeFailures = 0
			}
		}
		if result.Err != nil {
			result.Err = fmt.Errorf("cannot back up %s: %w", it.Name, result.Err)
			failures = append(failures, result.Err)
			run.ops.Discard(it)
		}
		if result.UUID == "" && backupops.IsListing(it.Name) {
			result.UUID = run.directoryUUID(ctx, NamespacePath(it.Name))
		}
		if run.o.Schedule == "" { // a schedule's job records all results together
			run.recordBackup(ctx, cmp.Or(run.r.name, run.r.location), result)
		}
		if results = append(results, result); run.o.Done != nil {
			run.o.Done(result)
		}
	}
	return results, summarizeFailures(failures, len(results), "backups")
}

func (run *backupRun) backUp(ctx context.Context, it *backupops.Item, index int) (views.Backup, error) {
	b, err := run.ops.BackUp(ctx, it, func(position, size int64) {
		if run.o.Progress != nil {
			run.o.Progress(BackupProgress{Volume: it.Name, Index: index, Count: len(run.items), Position: position, Size: size})
		}
	})
	return b, backupError(err)
}
