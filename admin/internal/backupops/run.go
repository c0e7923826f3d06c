package backupops

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"golang.org/x/time/rate"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/internal/stall"
	"pstorage/meta/metapb"
	"pstorage/meta/snapshots"
)

// baseTries is how many bases a backup tries. A concurrent backup may delete the first one.
const baseTries = 2

// Item is one volume, file or directory of a run.
type Item struct {
	Name     string
	File     *metapb.FileInfo // nil: it was not found
	Snapshot *metapb.Snapshot // nil until it is taken
	Err      error            // why it cannot be backed up

	taken     bool // the run has taken the snapshot
	group     repo.ID
	groupSize int

	// These are set if the item was captured.
	entry   *metapb.CapturedEntry
	created time.Time
	listing *listing // of a directory
	partOf  string   // the name of the listing that a file belongs to
	backup  *repo.Backup
}

// Run backs up volumes at one moment. It is not safe for concurrent use.
type Run struct {
	cluster   Cluster
	repo      *repo.Repository
	reads     *rate.Limiter
	items     []*Item
	describer *describer
}

// NewRun prepares backups. reads paces the reads from the cluster, and may be nil.
func NewRun(c Cluster, origin Origin, to *repo.Repository, reads *rate.Limiter) *Run {
	return &Run{cluster: c, repo: to, reads: reads, describer: newDescriber(c, origin)}
}

// TakeSnapshots returns the items in the order in which to back them up. Each has either its data
// and a group, or an error.
func (run *Run) TakeSnapshots(ctx context.Context, s Selection) []*Item {
	run.items = slices.Clone(s.Items)
	groupExisting(run.items)
	run.capture(ctx, s)
	live := slices.DeleteFunc(slices.Clone(run.items), func(it *Item) bool { return it.Snapshot != nil || it.entry != nil || it.Err != nil })
	if len(live) > snapshots.MaxFiles {
		run.cluster.Warnf("at most %d volumes can be backed up at one moment, so the %d volumes form several groups", snapshots.MaxFiles, len(live))
	}
	for group := range slices.Chunk(live, snapshots.MaxFiles) {
		run.takeGroup(ctx, group)
	}
	return run.items
}

// BackUp backs up one item.
func (run *Run) BackUp(ctx context.Context, it *Item, progress func(position, size int64)) (_ views.Backup, err error) {
	if it.Snapshot == nil {
		it.backup, err = run.backUpCaptured(ctx, it)
	} else {
		it.backup, err = run.backUpSnapshot(ctx, it, progress)
	}
	if err != nil {
		return views.Backup{}, err
	}
	return View(it.backup), nil
}

// backUpSnapshot continues with another base or with none if the base turns out to be unusable.
func (run *Run) backUpSnapshot(ctx context.Context, it *Item, progress func(position, size int64)) (*repo.Backup, error) {
	source, err := run.cluster.OpenSnapshot(ctx, it.Snapshot)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	s, err := run.source(ctx, it, source)
	if err != nil {
		return nil, err
	}
	s.Progress = func(position int64) { progress(position, source.Size()) }
	for try := 0; ; try++ {
		var base *backupBase
		if try < baseTries {
			if base, err = run.findBase(ctx, it, source); err != nil {
				return nil, err
			}
		}
		b, err := run.create(ctx, s, source, base)
		if err == nil {
			run.keep(ctx, it)
			return b, nil
		}
		if run.cluster.IsDeleted(ctx, it.Snapshot) {
			return nil, errorf(ErrRefused, "its snapshot was deleted during the backup, by a user or by a later backup of the volume")
		}
		if base == nil || !errors.Is(err, repo.ErrDamaged) && !errors.Is(err, repo.ErrNoBackup) && !run.cluster.IsDeleted(ctx, base.snapshot) {
			return nil, err
		}
	}
}

// create writes a backup, and closes its base.
func (run *Run) create(ctx context.Context, s repo.Source, source *blockstore.Snapshot, base *backupBase) (*repo.Backup, error) {
	if base != nil {
		defer base.device.Close()
		s.Base, s.Changed = base.backup, run.cluster.Changed(source, base.device)
	}
	return run.repo.Create(ctx, s)
}

// source describes the backup of an item without a base.
func (run *Run) source(ctx context.Context, it *Item, device block.Device) (s repo.Source, err error) {
	if it.taken && it.Snapshot.GetFile() != it.File.GetId() { // it was rolled back or replaced since it was selected
		if it.File, err = run.cluster.Lookup(ctx, it.Name, &metapb.LookupRequest{Id: it.Snapshot.GetFile()}); err != nil {
			return s, err
		}
	}
	if disk := it.File.GetDisk(); disk != "" {
		run.cluster.Warnf("%s has no data of its own; also back up the directory of the ploop disk %s", it.Name, disk)
	}
	run.cluster.WarnIfDiverged(ctx, it.File.GetPath())
	s = repo.Source{Device: device, Similar: run.similar(it)}
	if run.reads != nil {
		s.Device = pacedDevice{device, ctx, run.reads}
	}
	s.Description = repo.Description{Volume: it.Name, Snapshot: repo.ID(it.Snapshot.GetId()),
		Created: time.Unix(it.Snapshot.GetCreatedUnix(), 0).UTC(), Group: it.group, GroupSize: it.groupSize}
	s.Metadata, err = run.describer.describe(ctx, it, it.Snapshot.GetSize())
	return s, err
}

// similar returns the parent of a clone, and the first earlier clone of that parent in the run.
func (run *Run) similar(it *Item) (names []string) {
	parent := it.File.GetParent().GetPath()
	if parent == "" || parent == it.File.GetPath() {
		return nil
	}
	names = []string{strings.TrimPrefix(parent, "/")}
	first := slices.IndexFunc(run.items, func(other *Item) bool { return other.File.GetParent().GetPath() == parent })
	if sibling := run.items[first]; sibling != it {
		names = append(names, sibling.Name)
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
			step := min(d.limit.Burst(), max(int(d.limit.Limit()), 1)) // a long wait would pass for a stall
			for left := int(r.Length); left > 0 && d.limit.WaitN(d.ctx, min(left, step)) == nil; left -= step {
				stall.Progress(d.ctx)
			}
			d.Device.Submit([]*block.Request{r})
		}()
	}
}
