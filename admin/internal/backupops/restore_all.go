package backupops

import (
	"context"
	"fmt"
	"path"
	"slices"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/fsm"
	"pstorage/meta/targetpb"
)

// Site is what a Recovery needs from a cluster: a Destination that also restores access and quotas.
type Site interface {
	Destination
	// NBDExports lists all exports.
	NBDExports(ctx context.Context) ([]views.NBDExport, error)
	// RemoveExport removes an export, if it exists.
	RemoveExport(ctx context.Context, name string) error
	// FindTarget returns an iSCSI target, or nil if there is none.
	FindTarget(ctx context.Context, iqn string) (*targetpb.Target, error)
	// CreateTarget creates a stopped target without LUNs.
	CreateTarget(ctx context.Context, t *TargetRecord) error
	// AddLUN adds a ploop disk to a target. Without a disk, it adds the LUN's volume and removes the
	// export guard in the same step.
	AddLUN(ctx context.Context, iqn string, l LUNRecord, disk, guard string) error
	// FindHostGroup returns a host group, or nil if there is none.
	FindHostGroup(ctx context.Context, name string) (*views.HostGroup, error)
	// AddHostGroup creates a host group.
	AddHostGroup(ctx context.Context, g HostGroupRecord) error
	// CreateAccount creates a CHAP account, unless it exists.
	CreateAccount(ctx context.Context, user string, secret []byte) (existed bool, _ error)
	// EnsureQuota sets the quota of a directory, unless it has one.
	EnsureQuota(ctx context.Context, directory string, limit uint64) error
	// EnsureTenantLimits sets the tenant limits of a directory, unless it has some of its own.
	EnsureTenantLimits(ctx context.Context, directory string, limits map[string]uint64) error
}

// Recovery carries out a RestoreAllPlan.
type Recovery struct {
	to          Site
	catalog     Catalog
	p           *RestoreAllPlan
	overrides   attr.Values
	volumesOnly bool
	targets     map[string]error  // outcome of the restore of each target, by IQN
	quotas      map[string]uint64 // by directory
	base        string            // the path that takes the place of the plan's scope
	trees       map[*repo.Backup]*treeRestore
}

// NewRecovery prepares the restore of a cluster. overrides replace the recorded attributes. With
// volumesOnly, no targets and exports are restored.
func (c Catalog) NewRecovery(to Site, p *RestoreAllPlan, overrides attr.Values, volumesOnly bool) *Recovery {
	return &Recovery{to: to, catalog: c, p: p, overrides: overrides, volumesOnly: volumesOnly, targets: map[string]error{}, quotas: map[string]uint64{},
		base: p.scope, trees: map[*repo.Backup]*treeRestore{}}
}

// Prepare creates the directories of the plan's listings. to, unless it is empty, is a new name for
// the path that the plan is restricted to. into is as in CheckPlannedDirectories.
func (rec *Recovery) Prepare(ctx context.Context, to string, into []string) error {
	if to != "" && pathOf(to) != rec.base {
		if rec.base = pathOf(to); !isAcceptedName(to) {
			return errorf(ErrInvalid, "invalid name %q; choose another name with %s", to, rec.p.options.to)
		}
		if _, err := rec.to.ParentOf(ctx, rec.base); err != nil {
			return err
		}
	}
	if _, err := rec.to.Attributes(ctx, rec.overrides); err != nil {
		return err
	}
	if err := rec.catalog.CheckPlannedDirectories(ctx, rec.to, rec.p, to, into...); err != nil {
		return err
	}
	for _, b := range rec.p.Chosen { // by name, so a directory precedes those below it
		if l := rec.p.listings[b]; l != nil {
			rec.trees[b] = &treeRestore{rec: rec, plannedListing: l, inodes: map[string]uint64{}, conflicts: map[string]error{}}
			if err := rec.trees[b].prepare(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// destination returns the path to which a recorded path is restored.
func (rec *Recovery) destination(recorded string) string {
	if !fsm.Within(recorded, rec.p.scope) {
		return rec.base
	}
	return path.Join(rec.base, relativeTo(rec.p.scope, recorded))
}

// Destination returns the name under which a backup of the plan is restored.
func (rec *Recovery) Destination(b *repo.Backup) string {
	if rec.p.displaced[b] {
		return displacedName(b)
	}
	at := rec.destination(pathOf(b.Volume))
	if l := rec.p.listings[b]; l != nil && len(l.entries) > 0 && l.entries[0].Type == typeDirectory {
		return ListingName(at)
	}
	return at[1:]
}

// createMoved creates the directories above a volume that is restored under another name.
func (rec *Recovery) createMoved(ctx context.Context, b *repo.Backup) error {
	records := slices.DeleteFunc(rec.p.directories.current(directoriesAbove(b)), func(d DirectoryRecord) bool { return !fsm.Within(d.Path, rec.p.scope) })
	for i, d := range records {
		records[i].Path = rec.destination(d.Path)
	}
	if rec.p.scope == "/" {
		records = slices.Insert(records, 0, DirectoryRecord{Path: rec.base})
	}
	return createDirectories(ctx, rec.to, records, rec.overrides)
}

// RestoreVolume restores one backup of the plan, with its LUN or its exports. existed reports that
// the volume was already complete.
func (rec *Recovery) RestoreVolume(ctx context.Context, b *repo.Backup, progress func(int64)) (existed bool, _ error) {
	if t := rec.trees[b]; t != nil {
		return false, t.finish(ctx, progress)
	}
	if rec.p.displaced[b] {
		return rec.restoreDisplaced(ctx, b, progress)
	}
	err := rec.conflictOf(b)
	if err == nil && rec.base != rec.p.scope {
		err = rec.createMoved(ctx, b)
	}
	if err != nil {
		return false, err
	}
	run, err := rec.catalog.NewRestore(ctx, rec.to, b, rec.Destination(b), rec.overrides)
	if err != nil {
		return false, err
	}
	run.m.Directories = rec.p.directories.current(run.m.Directories)
	access, err := MetadataOf(rec.p.Last[b.Volume])
	if err != nil {
		return false, err
	}
	restricted := access.Target != nil || len(access.Exports) > 0
	if run.guarded = restricted && !rec.volumesOnly; !rec.volumesOnly {
		run.schedule = rec.p.schedules[b.Volume]
	} else if restricted {
		warnOfLostAccess(rec.to, run.Volume())
	}
	if run.guarded && access.Target != nil { // a mere copy must not pass for another path to the original
		run.serial, _ = fsm.ParseSnapshotID(run.m.Serial)
	}
	if run.m.Disk == "" {
		if existed, err = run.restore(ctx, progress); err != nil {
			return false, err
		}
	}
	for _, d := range run.m.DirectoriesAbove(run.path) {
		rec.quotas[d.Path] = d.Quota
	}
	if run.guarded {
		if err := rec.restoreAccess(ctx, b, access); err != nil {
			return existed, fmt.Errorf("%s is restored, but clients cannot access it: %w", b.Volume, err)
		}
	}
	return existed, nil
}

// RestoreQuotas sets the recorded quotas and tenant limits of the restored volumes' directories
// that have none. It leaves out the quotas above the names that have failed, since a quota could
// keep the next run from restoring them.
func (rec *Recovery) RestoreQuotas(ctx context.Context, failed []string) error {
	var postponed []string
	for dir, limit := range rec.quotas {
		if limits := rec.p.directories[dir].TenantLimits; len(limits) > 0 && rec.base == rec.p.scope {
			if err := rec.to.EnsureTenantLimits(ctx, dir, limits); err != nil {
				return err
			}
		}
		if limit == 0 {
			continue
		}
		if slices.ContainsFunc(failed, func(name string) bool {
			return fsm.Within(pathOf(name), dir) || IsListing(name) && fsm.Within(dir, pathOf(name))
		}) {
			postponed = append(postponed, dir[1:])
			continue
		}
		if err := rec.to.EnsureQuota(ctx, dir, limit); err != nil {
			return err
		}
	}
	if len(postponed) > 0 {
		rec.to.Warnf("the quota of %s is not restored until all of its contents are; if you give those up, set it yourself",
			views.Printable(pathNames(postponed)))
	}
	return nil
}
