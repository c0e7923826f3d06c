package backupops

import (
	"context"
	"fmt"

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
	// CreateAccount creates a CHAP account, unless it exists.
	CreateAccount(ctx context.Context, user string, secret []byte) (existed bool, _ error)
	// EnsureQuota sets the quota of a directory, unless it has one.
	EnsureQuota(ctx context.Context, directory string, limit uint64) error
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
}

// NewRecovery prepares the restore of a cluster. overrides replace the recorded attributes. With
// volumesOnly, no targets and exports are restored.
func (c Catalog) NewRecovery(to Site, p *RestoreAllPlan, overrides attr.Values, volumesOnly bool) *Recovery {
	return &Recovery{to: to, catalog: c, p: p, overrides: overrides, volumesOnly: volumesOnly, targets: map[string]error{}, quotas: map[string]uint64{}}
}

// RestoreVolume restores one backup of the plan, with its LUN or its exports. existed reports that
// the volume was already complete.
func (rec *Recovery) RestoreVolume(ctx context.Context, b *repo.Backup, progress func(int64)) (existed bool, _ error) {
	run, err := rec.catalog.NewRestore(ctx, rec.to, b, b.Volume, rec.overrides)
	if err != nil {
		return false, err
	}
	access, err := MetadataOf(rec.p.Last[b.Volume])
	if err != nil {
		return false, err
	}
	run.guarded = !rec.volumesOnly && (access.Target != nil || len(access.Exports) > 0)
	if run.guarded && access.Target != nil { // a mere copy must not pass for another path to the original
		run.serial, _ = fsm.ParseSnapshotID(run.m.Serial)
	}
	if run.m.Disk == "" {
		if existed, err = run.restore(ctx, progress); err != nil {
			return false, err
		}
	}
	for _, d := range access.DirectoriesAbove(run.path) {
		rec.quotas[d.Path] = max(rec.quotas[d.Path], d.Quota)
	}
	if run.guarded {
		if err := rec.restoreAccess(ctx, b, access); err != nil {
			return existed, fmt.Errorf("%s is restored, but clients cannot access it: %w", b.Volume, err)
		}
	}
	return existed, nil
}

// RestoreQuotas sets the recorded quotas of the restored volumes' directories that have none.
func (rec *Recovery) RestoreQuotas(ctx context.Context) error {
	for dir, limit := range rec.quotas {
		if limit == 0 {
			continue
		}
		if err := rec.to.EnsureQuota(ctx, dir, limit); err != nil {
			return err
		}
	}
	return nil
}
