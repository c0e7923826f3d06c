package admin

import (
	"context"
	"fmt"

	"pstorage/admin/attr"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
)

// RestoreAllPlan is the restore of all volumes of a cluster.
type RestoreAllPlan struct {
	// Warnings say where the result is not the newest, or not a consistent, state of the volumes.
	Warnings []string

	r    *Repository
	plan backupops.RestoreAllPlan
}

// Backups returns the backups that would be restored.
func (p *RestoreAllPlan) Backups() []views.Backup { return views.Map(p.plan.Chosen, backupops.View) }

// PlanRestoreAll chooses a backup of each volume of a cluster: the newest one whose group is
// complete or, with latest, the newest one. cluster is a name or an ID. It may be empty if the
// repository has the backups of only one cluster.
func (r *Repository) PlanRestoreAll(ctx context.Context, cluster string, latest bool) (*RestoreAllPlan, error) {
	plan, err := r.catalog().PlanRestoreAll(ctx, cluster, latest)
	if err != nil {
		return nil, backupError(err)
	}
	return &RestoreAllPlan{Warnings: plan.Warnings, r: r, plan: *plan}, nil
}

// RestoreAllOptions are the options of RestoreAll.
type RestoreAllOptions struct {
	Attributes  attr.Values          // replace the recorded ones
	VolumesOnly bool                 // restore no targets and exports
	Progress    func(BackupProgress) // must not block; may be nil
	Done        func(views.Restored) // called after each volume; may be nil
}

// RestoreAll restores the planned volumes under their original names, with their directories,
// quotas, targets and exports. If a volume fails, the others are still restored. The same call
// completes an interrupted or partly failed restore.
func (c *Client) RestoreAll(ctx context.Context, p *RestoreAllPlan, o RestoreAllOptions) (results []views.Restored, _ error) {
	if p == nil {
		return nil, errNoPlan
	}
	if err := c.requireProvisioning(ctx, "backups"); err != nil {
		return nil, err
	}
	rec := &recovery{Client: c, r: p.r, p: &p.plan, o: o, targets: map[string]error{}, quotas: map[string]uint64{}}
	var failures []error
	for index, b := range p.plan.InRestoreOrder(!o.VolumesOnly) {
		if err := context.Cause(ctx); err != nil {
			return results, fmt.Errorf("%w; run the same command again to resume", err)
		}
		existed, err := rec.restoreVolume(ctx, b, index)
		result := views.Restored{Backup: backupops.View(b), Volume: b.Volume, Existed: existed}
		if err != nil {
			result.Error, failures = err.Error(), append(failures, err)
		}
		if results = append(results, result); o.Done != nil {
			o.Done(result)
		}
	}
	if len(failures) > 0 { // a quota could keep the next run from restoring the rest
		return results, summarizeFailures(failures, len(results), "restores")
	}
	err := rec.restoreQuotas(ctx)
	if err == nil && p.plan.Damaged > 0 {
		err = Errorf(Damaged, "%s could not be read, so volumes may be missing or out of date", english.Count(p.plan.Damaged, "backup"))
	}
	return results, err
}

// recovery is one call of RestoreAll.
type recovery struct {
	*Client
	r       *Repository
	p       *backupops.RestoreAllPlan
	o       RestoreAllOptions
	targets map[string]error  // outcome of the restore of each target, by IQN
	quotas  map[string]uint64 // by directory
}

func (rec *recovery) restoreVolume(ctx context.Context, b *repo.Backup, index int) (existed bool, _ error) {
	run, err := rec.newRestore(ctx, rec.r, b, b.Volume, rec.o.Attributes)
	if err != nil {
		return false, err
	}
	access, err := backupops.MetadataOf(rec.p.Last[b.Volume])
	if err != nil {
		return false, backupError(err)
	}
	run.guarded = !rec.o.VolumesOnly && (access.Target != nil || len(access.Exports) > 0)
	if run.guarded && access.Target != nil { // a mere copy must not pass for another path to the original
		run.serial, _ = fsm.ParseSnapshotID(run.m.Serial)
	}
	run.progress = BackupProgress{Volume: b.Volume, Index: index, Count: len(rec.p.Chosen), Size: b.Size}.reporter(rec.o.Progress)
	if run.m.Disk == "" {
		if existed, err = run.restore(ctx); err != nil {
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

// restoreQuotas sets the recorded quotas of the directories that have none.
func (rec *recovery) restoreQuotas(ctx context.Context) error {
	for dir, limit := range rec.quotas {
		if limit == 0 {
			continue
		}
		f, err := rec.lookup(ctx, dir)
		if err == nil && backupops.OwnQuota(f) == 0 {
			_, err = rec.SetQuota(ctx, dir, limit)
		}
		if err != nil {
			return rec.Explain("restore the quota of "+dir[1:], err)
		}
	}
	return nil
}
