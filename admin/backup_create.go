package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"pstorage/admin/views"
	"pstorage/backup/objects"
	"pstorage/backup/repo"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

const (
	// baseTries is how many bases a backup tries. A concurrent backup may delete the first one.
	baseTries = 2
	// maxStoreFailures is after how many consecutive volumes a run gives up on an unavailable store.
	maxStoreFailures = 3
)

// CreateBackupOptions are the options of CreateBackups.
type CreateBackupOptions struct {
	Labels   []string             // as KEY[=VALUE]; only volumes that have all of them are selected
	Schedule string               // name of the schedule that makes the backups; empty: none
	Progress func(BackupProgress) // must not block; may be nil
	Done     func(BackupResult)   // called after each volume; may be nil
}

// BackupResult is the outcome for one volume.
type BackupResult struct {
	Volume string
	UUID   string       // of the volume; empty: it was not found
	Backup views.Backup // if Err is nil
	Err    error
}

// CreateBackups backs up volumes at one moment. A name is a volume, a snapshot (VOLUME@NAME) or a
// directory with everything below it. With labels, no names stand for the whole cluster.
//
// It reads only the changes since an earlier backup whose snapshot still exists, and keeps the new
// snapshot for that purpose. If a volume fails, the others are still backed up. The error then
// summarizes the failures among the results.
func (c *Client) CreateBackups(ctx context.Context, r *Repository, names []string, o CreateBackupOptions) ([]BackupResult, error) {
	if r == nil {
		return nil, errMissing("repository")
	}
	if err := c.requireProvisioning(ctx, "backups"); err != nil {
		return nil, err
	}
	items, err := c.selectBackups(ctx, names, o.Labels)
	if err != nil {
		return nil, err
	}
	run := &backupRun{transfer: &transfer{Client: c}, r: r, o: o, items: items}
	if run.describer, err = c.newDescriber(ctx, o.Schedule); err != nil {
		return nil, err
	}
	if run.blocks, err = c.BlockClient(); err != nil {
		return nil, err
	}
	defer run.blocks.Close()
	defer run.dropOrphans(ctx)

	groupExisting(items)
	live := slices.DeleteFunc(slices.Clone(items), func(it *backupItem) bool { return it.snapshot != nil || it.err != nil })
	if len(live) > snapshots.MaxFiles {
		c.notify(Warning, "at most %d volumes can be backed up at one moment, so the %d volumes form several groups", snapshots.MaxFiles, len(live))
	}
	for group := range slices.Chunk(live, snapshots.MaxFiles) {
		run.takeGroup(ctx, group)
	}
	return run.backUpAll(ctx)
}

// backupItem is one volume of a run.
type backupItem struct {
	name      string
	file      *metapb.FileInfo // nil: it was not found
	snapshot  *metapb.Snapshot // nil until it is taken
	taken     bool             // the run has taken the snapshot
	group     repo.ID
	groupSize int
	err       error
}

// backupRun is one call of CreateBackups.
type backupRun struct {
	*transfer
	r         *Repository
	o         CreateBackupOptions
	items     []*backupItem
	describer *describer
	blocks    *blockstore.Client
}

func (run *backupRun) backUpAll(ctx context.Context) (results []BackupResult, _ error) {
	var failures []error
	storeFailures := 0
	for index, it := range run.items {
		result := BackupResult{Volume: it.name, UUID: views.NewVolume(it.file).UUID, Err: it.err}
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
			result.Err = fmt.Errorf("cannot back up %s: %w", it.name, result.Err)
			failures = append(failures, result.Err)
			run.discard(it)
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

// backUp backs up one snapshot. If the base turns out to be unusable, it continues with another
// base or with none.
func (run *backupRun) backUp(ctx context.Context, it *backupItem, index int) (views.Backup, error) {
	source, err := run.openSnapshot(ctx, it.snapshot)
	if err != nil {
		return views.Backup{}, err
	}
	defer source.Close()
	s, err := run.source(ctx, it, source)
	if err != nil {
		return views.Backup{}, err
	}
	s.Progress = BackupProgress{Volume: it.name, Index: index, Count: len(run.items), Size: source.Size()}.reporter(run.o.Progress)
	for try := 0; ; try++ {
		var base *backupBase
		if try < baseTries {
			if base, err = run.findBase(ctx, it, source); err != nil {
				return views.Backup{}, err
			}
		}
		b, err := run.create(ctx, s, source, base)
		if err == nil {
			run.keep(ctx, it)
			return backupView(b), nil
		}
		if run.isDeleted(ctx, it.snapshot) {
			return views.Backup{}, Errorf(Refused, "its snapshot was deleted during the backup, by a user or by a later backup of the volume")
		}
		if base == nil || !errors.Is(err, repo.ErrDamaged) && !errors.Is(err, repo.ErrNoBackup) && !run.isDeleted(ctx, base.snapshot) {
			return views.Backup{}, backupError(err)
		}
	}
}

// create writes a backup, and closes its base.
func (run *backupRun) create(ctx context.Context, s repo.Source, source *blockstore.Snapshot, base *backupBase) (*repo.Backup, error) {
	if base != nil {
		defer base.device.Close()
		s.Base, s.Changed = base.backup, changedSince(source, base.device)
	}
	return run.r.repo.Create(ctx, s)
}

func (run *backupRun) openSnapshot(ctx context.Context, s *metapb.Snapshot) (*blockstore.Snapshot, error) {
	device, err := run.blocks.OpenSnapshot(ctx, s.GetPath(), views.UUIDText(s.GetId()))
	return device, run.explainSnapshot("open the snapshot", err)
}

// source describes the backup of an item without a base.
func (run *backupRun) source(ctx context.Context, it *backupItem, device block.Device) (s repo.Source, err error) {
	if it.taken && it.snapshot.GetFile() != it.file.GetId() { // it was rolled back or replaced since it was selected
		if it.file, err = callMeta(ctx, run.Client, metapb.MetaClient.Lookup, &metapb.LookupRequest{Id: it.snapshot.GetFile()}); err != nil {
			return s, run.Explain(it.name, err)
		}
	}
	if disk := it.file.GetDisk(); disk != "" {
		run.notify(Warning, "%s has no data of its own; also back up the directory of the ploop disk %s", it.name, disk)
	}
	run.Scrubber().warnIfDiverged(ctx, it.file.GetPath())
	s = repo.Source{Device: device, Similar: run.similar(it)}
	if run.r.reads != nil {
		s.Device = pacedDevice{device, ctx, run.r.reads}
	}
	s.Description = repo.Description{Volume: it.name, Snapshot: repo.ID(it.snapshot.GetId()),
		Created: time.Unix(it.snapshot.GetCreatedUnix(), 0).UTC(), Group: it.group, GroupSize: it.groupSize}
	s.Metadata, err = run.describer.describe(ctx, it.file, it.snapshot, it.taken)
	return s, err
}

// similar returns the parent of a clone, and the first earlier clone of that parent in the run.
func (run *backupRun) similar(it *backupItem) (names []string) {
	parent := it.file.GetParent().GetPath()
	if parent == "" || parent == it.file.GetPath() {
		return nil
	}
	names = []string{strings.TrimPrefix(parent, "/")}
	first := slices.IndexFunc(run.items, func(other *backupItem) bool { return other.file.GetParent().GetPath() == parent })
	if sibling := run.items[first]; sibling != it {
		names = append(names, sibling.name)
	}
	return names
}

// pacedDevice delays requests to keep within a bandwidth. After its context has ended, requests
// pass at once.
type pacedDevice struct {
	block.Device
	ctx   context.Context
	limit *rate.Limiter
}

// Submit implements block.Device.
func (d pacedDevice) Submit(batch []*block.Request) {
	for _, r := range batch {
		go func() {
			for left := int(r.Length); left > 0 && d.limit.WaitN(d.ctx, min(left, d.limit.Burst())) == nil; {
				left -= d.limit.Burst()
			}
			d.Device.Submit([]*block.Request{r})
		}()
	}
}
