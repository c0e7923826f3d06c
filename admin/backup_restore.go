package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"pstorage/admin/attr"
	"pstorage/admin/internal/backupops"
	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/metapb"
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
// The name can also be a directory, or a file or link in one. A directory's files are restored as
// they were at one instant, with the latest backups of the volumes below it.
//
// Without To, the restore is refused if a directory of the original path may belong to another
// tenant now.
//
// No client can open the volume until it is complete. If the restore is interrupted, the same call
// resumes it.
func (c *Client) RestoreBackup(ctx context.Context, r *Repository, name string, o RestoreOptions) (views.Restored, error) {
	if r == nil {
		return views.Restored{}, errMissing("repository")
	}
	r, err := r.WithWarnings(func(text string) { c.notify(Warning, "%s", text) }).restoringTo(ctx, c)
	if err != nil {
		return views.Restored{}, err
	}
	if plan, err := r.catalog().PlanRestorePath(ctx, name, o.Cluster); err != nil {
		return views.Restored{}, backupError(err)
	} else if plan != nil {
		return c.restorePath(ctx, &RestoreAllPlan{r: r, plan: *plan}, o)
	}
	b, err := r.catalog().FindReadable(ctx, name, o.Cluster)
	if err != nil {
		return views.Restored{}, backupError(err)
	}
	run, err := r.catalog().NewRestore(ctx, c.restoreCluster(), b, cmp.Or(o.To, b.Volume), o.Attributes)
	if err == nil {
		how := backupops.Recorded
		if o.To != "" {
			how = backupops.Named
		}
		err = r.catalog().CheckDirectories(ctx, c.restoreCluster(), b, run.Volume(), how)
	}
	if err == nil {
		if d := run.Demand(ctx); d != nil {
			if e := (spaceCheck{c}).shortage(ctx, d); e != nil {
				spaceCheck{c}.report("the restore of "+run.Volume(), r.describeShortage(e))
			}
		}
		err = run.Run(ctx, BackupProgress{Volume: run.Volume(), Count: 1, Size: b.Size}.reporter(o.Progress))
	}
	if err != nil {
		return views.Restored{}, backupError(err)
	}
	return views.Restored{Backup: backupops.View(b), Volume: run.Volume()}, nil
}

// describeShortage omits the cluster's free space in a task, whose output a tenant may read.
func (r *Repository) describeShortage(e *metapb.SpaceEstimate) string {
	if r.remote {
		return "needs more space than the cluster can spare"
	}
	return describeShortage(e)
}

// restorePath returns the result for the outermost listing, or else for the last volume.
func (c *Client) restorePath(ctx context.Context, p *RestoreAllPlan, o RestoreOptions) (views.Restored, error) {
	for _, warning := range p.plan.Warnings {
		c.notify(Warning, "%s", warning)
	}
	results, err := c.restorePlan(ctx, p, o.To, RestoreAllOptions{Attributes: o.Attributes, VolumesOnly: true, Progress: o.Progress})
	if err != nil || len(results) == 0 {
		return views.Restored{}, cmp.Or(err, Errorf(NotFound, "nothing below that path can be restored"))
	}
	main := slices.IndexFunc(results, func(r views.Restored) bool { return r.Backup.Directory })
	if main < 0 {
		main = len(results) - 1
	}
	result := results[main]
	result.Members = slices.Delete(results, main, main+1)
	return result, nil
}

// Before returns the repository as it appears to restores that may use only backups from before a
// time.
func (r *Repository) Before(t time.Time) *Repository {
	earlier := *r
	earlier.before = t
	return &earlier
}

// WithWarnings returns a view of the repository that passes each doubt about the latest backup of a
// volume to warn, once. Without it, RestoreToFile and OpenDisk fail if in doubt.
func (r *Repository) WithWarnings(warn func(string)) *Repository {
	view, said := *r, &sync.Map{}
	view.warn = new(func(text string) {
		if _, again := said.LoadOrStore(text, nil); !again {
			warn(text)
		}
	})
	return &view
}

// restoringTo returns a view of the repository that tells a cluster's own backups from others.
func (r *Repository) restoringTo(ctx context.Context, c *Client) (_ *Repository, err error) {
	view := *r
	view.destination, err = c.BackupClusterID(ctx)
	return &view, err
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

// Omit leaves out the backups at or below some paths and, with deleted, the volumes that their
// schedule has passed over. Those were deleted, unless their backups have failed. A warning names
// them.
func (p *RestoreAllPlan) Omit(paths []string, deleted bool) error {
	warnings, err := p.plan.Omit(paths, deleted)
	p.Warnings = append(p.Warnings, warnings...)
	return backupError(err)
}

// RestoreAllOptions are the options of RestoreAll.
type RestoreAllOptions struct {
	Attributes  attr.Values          // replace the recorded ones
	VolumesOnly bool                 // restore no targets and exports
	Progress    func(BackupProgress) // must not block; may be nil
	Done        func(views.Restored) // called after each volume; may be nil
	// Into has existing directories that may receive what was backed up under their names.
	Into []string
}

// RestoreAll restores the planned volumes under their original names, with their directories,
// quotas, targets and exports. Volumes that were probably deleted come last. If a volume fails, or
// finds no space for Config.Timeout, the others are still restored. The same call completes an
// interrupted or partly failed restore. Nothing is restored if an existing directory may belong to
// another tenant than the one that was backed up under its name.
func (c *Client) RestoreAll(ctx context.Context, p *RestoreAllPlan, o RestoreAllOptions) ([]views.Restored, error) {
	if p == nil {
		return nil, errNoPlan
	}
	return c.restorePlan(ctx, p, "", o)
}

// restorePlan restores a plan. to, unless it is empty, replaces the path that the plan is for.
func (c *Client) restorePlan(ctx context.Context, p *RestoreAllPlan, to string, o RestoreAllOptions) (results []views.Restored, _ error) {
	site, space := c.restoreCluster(), spaceCheck{c}
	site.spaceTimeout = c.config.Timeout
	rec := p.r.catalog().NewRecovery(site, &p.plan, o.Attributes, o.VolumesOnly)
	if err := rec.Prepare(ctx, to, o.Into); err != nil {
		return nil, backupError(err)
	}
	var failures []error
	var failed []string
	steps, total := rec.Steps(ctx, func(d *metapb.SpaceDemand) *metapb.SpaceEstimate { return space.estimate(ctx, d) })
	if total.Needed > total.Spare {
		c.notify(Warning, "the restore %s. The volumes with the most recent backups come first, and others may fail", p.r.describeShortage(total))
	}
	full := false
	for index, step := range steps {
		b := step.Backup
		if err := context.Cause(ctx); err != nil {
			return results, fmt.Errorf("%w; run the same command again to resume", err)
		}
		progress := BackupProgress{Volume: b.Volume, Index: index, Count: len(p.plan.Chosen), Size: b.Size}
		var existed bool
		var err error
		if step.Short != nil && (step.Deleted || full) { // others are tried, because the estimate is high for sparse data
			err = Errorf(Refused, "%s is not restored: it %s; %s, and run the same command again", b.Volume, p.r.describeShortage(step.Short), spaceAdvice)
		} else {
			existed, err = rec.RestoreVolume(ctx, b, progress.reporter(o.Progress))
		}
		full = full || errors.Is(err, errNoSpaceToSpare)
		result := views.Restored{Backup: backupops.View(b), Volume: rec.Destination(b), Existed: existed}
		if err != nil {
			result.Error, failures, failed = err.Error(), append(failures, backupError(err)), append(failed, result.Volume)
		}
		if results = append(results, result); o.Done != nil {
			o.Done(result)
		}
	}
	err := rec.RestoreQuotas(ctx, failed)
	if len(failures) > 0 { // the next run sets the quotas again
		return results, summarizeFailures(failures, len(results), "restores")
	}
	if err == nil && p.plan.Damaged > 0 {
		err = Errorf(Damaged, "%s could not be read, so volumes may be missing or out of date", english.Count(p.plan.Damaged, "backup"))
	}
	return results, err
}

// restoreSmallFile writes a file that is stored in the listing of its directory, if name is one.
func (r *Repository) restoreSmallFile(ctx context.Context, name, file, cluster string) (_ views.Restored, small bool, _ error) {
	plan, err := r.catalog().PlanRestorePath(ctx, name, cluster)
	if plan == nil {
		return views.Restored{}, false, err
	}
	content, b, err := plan.SmallFile()
	if err != nil {
		return views.Restored{}, false, err
	}
	t := &conversion{transfer: &transfer{}}
	err = t.newImage(file, func(partial *os.File) error {
		_, err := partial.Write(content)
		return err
	})
	return views.Restored{Backup: backupops.View(b), File: file}, true, err
}
