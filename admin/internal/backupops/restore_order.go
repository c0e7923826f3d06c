package backupops

// # Volumes that were deleted
//
// The repository does not record deletions. It shows only that a schedule has continued without a
// volume, which is also the case if that volume's backups have failed. So such volumes are restored
// last, and left out only if the user asks for it.

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// sameRunShare: a backup that precedes another by less than a quarter of the schedule's interval
// may be from the same run.
const sameRunShare = 4

// scheduleDates has the dates by which a schedule's volumes are judged.
type scheduleDates struct {
	newest time.Time
	passed time.Time // some volume was backed up at this time, and again since
	missed time.Time // backups before this time are from an earlier run than that
}

// datesOfSchedules takes backups that compareBackups has sorted. Manual ones have the key "".
func datesOfSchedules(all []*repo.Backup) map[string]scheduleDates {
	previous, dates := map[[2]string]time.Time{}, map[string]scheduleDates{} // previous is by schedule and name
	for _, b := range all {
		schedule := View(b).Schedule
		key, d := [2]string{schedule, b.Volume}, dates[schedule]
		if before, repeated := previous[key]; repeated && schedule != "" {
			d.passed = laterOf(d.passed, before)
			d.missed = laterOf(d.missed, before.Add(-b.Created.Sub(before).Abs()/sameRunShare))
		}
		d.newest = laterOf(d.newest, b.Created)
		previous[key], dates[schedule] = b.Created, d
	}
	return dates
}

func laterOf(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// findEndedSeries finds the volumes that their schedule has passed over: it has since backed up
// another one twice. They may have been deleted with their tenant's directory.
func (p *RestoreAllPlan) findEndedSeries(all []*repo.Backup) {
	dates := datesOfSchedules(all)
	p.deleted, p.lag = map[*repo.Backup]bool{}, map[*repo.Backup]time.Duration{}
	var ended []string
	for _, b := range p.Chosen {
		last := View(cmp.Or(p.newest[b.Volume], b))
		if listing := p.newest[last.PartOf]; listing != nil { // a file shares the fate of its directory
			last = View(listing)
		} else if last.PartOf != "" {
			continue
		} else if last.Created.Before(dates[last.Schedule].passed) {
			ended = append(ended, b.Volume)
		}
		d := dates[last.Schedule]
		p.deleted[b], p.lag[b] = last.Created.Before(d.missed), d.newest.Sub(last.Created)
	}
	if len(ended) > 0 {
		p.warn("the scheduled backups of %s ended earlier than the others, so the data is old or was deleted; "+
			"check that before you give a tenant access", pathNames(ended))
	}
}

// Omit removes the backups at or below some paths from the plan and, with deleted, those of the
// volumes that were probably deleted. It fails if a path matches nothing.
func (p *RestoreAllPlan) Omit(paths []string, deleted bool) (warnings []string, _ error) {
	within := func(b *repo.Backup, path string) bool { return fsm.Within(pathOf(b.Volume), pathOf(path)) }
	for _, path := range paths {
		if !slices.ContainsFunc(p.Chosen, func(b *repo.Backup) bool { return within(b, path) }) {
			return nil, errorf(ErrNotFound, "cannot exclude %s: no backup to be restored is at or below that path", path)
		}
	}
	var skipped []string
	p.Chosen = slices.DeleteFunc(slices.Clone(p.Chosen), func(b *repo.Backup) bool {
		if slices.ContainsFunc(paths, func(path string) bool { return within(b, path) }) {
			return true
		}
		if deleted && p.deleted[b] && !isPartOfListing(b) {
			skipped = append(skipped, b.Volume)
		}
		return deleted && p.deleted[b]
	})
	if len(skipped) > 0 {
		warnings = append(warnings, views.Printable("left out as deleted, although their backups may only have failed: "+strings.Join(skipped, ", ")))
	}
	return warnings, nil
}

// Step is the restore of one backup of a plan.
type Step struct {
	Backup  *repo.Backup
	Deleted bool                  // the volume was probably deleted
	Short   *metapb.SpaceEstimate // set if it is not expected to fit after the steps before it
}

// Steps returns the order of the restore, and the space for all of it. Live volumes precede deleted
// ones. In each group, volumes and large files come first, then the listings with the small files,
// and last the LUNs that serve ploop disks. If space is short, the volumes with the most recent
// backups are preferred, and those that do not fit wait for the others. estimate may return nil.
func (rec *Recovery) Steps(ctx context.Context, estimate func(*metapb.SpaceDemand) *metapb.SpaceEstimate) (steps []Step, total *metapb.SpaceEstimate) {
	needs, total := map[*repo.Backup]*metapb.SpaceEstimate{}, &metapb.SpaceEstimate{}
	for _, b := range rec.p.Chosen {
		if m, _ := MetadataOf(b); m.Disk != "" && rec.volumesOnly {
			continue
		}
		steps = append(steps, Step{Backup: b, Deleted: rec.p.deleted[b]})
		if run, err := rec.catalog.NewRestore(ctx, rec.to, b, rec.Destination(b), rec.overrides); err == nil { // otherwise the step fails
			if d := run.Demand(ctx); d != nil {
				needs[b] = estimate(d)
			}
		}
		total.Needed, total.Spare = total.Needed+needs[b].GetNeeded(), max(total.Spare, needs[b].GetSpare())
	}
	if total.Needed > total.Spare {
		slices.SortStableFunc(steps, func(a, b Step) int { return cmp.Compare(rec.p.lag[a.Backup], rec.p.lag[b.Backup]) })
	}
	slices.SortStableFunc(steps, compareSteps)
	taken := uint64(0)
	for i, s := range steps {
		if need := needs[s.Backup]; need != nil && taken+need.Needed > need.Spare {
			steps[i].Short = &metapb.SpaceEstimate{Needed: need.Needed, Spare: need.Spare - min(need.Spare, taken)}
		} else {
			taken += need.GetNeeded()
		}
	}
	slices.SortStableFunc(steps, compareSteps)
	return steps, total
}

func compareSteps(a, b Step) int { return cmp.Compare(a.stage(), b.stage()) }

func (s Step) stage() (stage int) {
	const stagesOfLive = 4
	switch m, _ := MetadataOf(s.Backup); {
	case m.Directory:
		stage = 2
	case m.Disk != "":
		stage = 3
	case s.Short != nil:
		stage = 1
	}
	if s.Deleted {
		stage += stagesOfLive
	}
	return stage
}
