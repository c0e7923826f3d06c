package admin

import (
	"cmp"
	"context"
	"fmt"

	"pstorage/admin/attr"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// RestoreOptions are the options of RestoreBackup.
type RestoreOptions struct {
	To string // name of the new volume; empty: that of the original
	// Cluster is the name or ID of the cluster whose latest backup is meant. It is needed if several
	// clusters have backed up a volume of that name.
	Cluster    string
	Attributes attr.Values          // replace the recorded ones
	Progress   func(BackupProgress) // must not block; may be nil
}

// RestoreBackup creates a volume from a backup, named VOLUME, VOLUME@latest or VOLUME@ID. The
// volume gets the attributes, labels and snapshot schedule of the original, but no target or
// export. Under the original name it also gets the UUID and the missing directories.
//
// No client can open the volume until it is complete. If the restore is interrupted, the same call
// resumes it.
func (c *Client) RestoreBackup(ctx context.Context, r *Repository, name string, o RestoreOptions) (views.Restored, error) {
	if r == nil {
		return views.Restored{}, errMissing("repository")
	}
	b, err := r.catalog().FindReadable(ctx, name, o.Cluster)
	if err != nil {
		return views.Restored{}, backupError(err)
	}
	run, err := r.catalog().NewRestore(ctx, c.restoreCluster(), b, cmp.Or(o.To, b.Volume), o.Attributes)
	if err == nil {
		err = c.requireProvisioning(ctx, "backups")
	}
	if err == nil {
		err = run.Run(ctx, BackupProgress{Volume: run.Volume(), Count: 1, Size: b.Size}.reporter(o.Progress))
	}
	if err != nil {
		return views.Restored{}, backupError(err)
	}
	return views.Restored{Backup: backupops.View(b), Volume: run.Volume()}, nil
}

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
	rec := p.r.catalog().NewRecovery(c.restoreCluster(), &p.plan, o.Attributes, o.VolumesOnly)
	var failures []error
	for index, b := range p.plan.InRestoreOrder(!o.VolumesOnly) {
		if err := context.Cause(ctx); err != nil {
			return results, fmt.Errorf("%w; run the same command again to resume", err)
		}
		progress := BackupProgress{Volume: b.Volume, Index: index, Count: len(p.plan.Chosen), Size: b.Size}
		existed, err := rec.RestoreVolume(ctx, b, progress.reporter(o.Progress))
		result := views.Restored{Backup: backupops.View(b), Volume: b.Volume, Existed: existed}
		if err != nil {
			result.Error, failures = err.Error(), append(failures, backupError(err))
		}
		if results = append(results, result); o.Done != nil {
			o.Done(result)
		}
	}
	if len(failures) > 0 { // a quota could keep the next run from restoring the rest
		return results, summarizeFailures(failures, len(results), "restores")
	}
	err := rec.RestoreQuotas(ctx)
	if err == nil && p.plan.Damaged > 0 {
		err = Errorf(Damaged, "%s could not be read, so volumes may be missing or out of date", english.Count(p.plan.Damaged, "backup"))
	}
	return results, err
}
