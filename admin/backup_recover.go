package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
)

// RestoreAllPlan is the restore of all volumes of a cluster.
type RestoreAllPlan struct {
	// Warnings say where the result is not the newest, or not a consistent, state of the volumes.
	Warnings []string

	r       *Repository
	chosen  []*repo.Backup           // one for each volume, by name
	newest  map[string]*repo.Backup  // by volume; it has the most recent data
	last    map[string]*repo.Backup  // by volume; it was made last, and has the most recent access restrictions
	exports map[string]string        // the volume that had an export last, by the export's name
	targets map[string]*targetRecord // the most recent record, by IQN
	damaged int                      // backups whose volume and cluster are unknown
}

// Backups returns the backups that would be restored.
func (p *RestoreAllPlan) Backups() []views.Backup { return views.Map(p.chosen, backupView) }

// PlanRestoreAll chooses a backup of each volume of a cluster: the newest one whose group is
// complete or, with latest, the newest one. cluster is a name or an ID. It may be empty if the
// repository has the backups of only one cluster.
func (r *Repository) PlanRestoreAll(ctx context.Context, cluster string, latest bool) (*RestoreAllPlan, error) {
	all, err := r.repo.All(ctx)
	if err != nil {
		return nil, backupError(err)
	}
	p := &RestoreAllPlan{r: r, newest: map[string]*repo.Backup{}, targets: map[string]*targetRecord{}}
	for _, b := range all {
		if _, err := metadataOf(b); err != nil {
			p.damaged++
			p.warn("backup %s cannot be used: %v", backupName(b), err)
		}
	}
	all = slices.DeleteFunc(all, func(b *repo.Backup) bool { v := backupView(b); return v.ClusterID == "" || !isFromCluster(v, cluster) })
	switch clusters := clustersOf(views.Map(all, backupView)); {
	case len(clusters) == 0 && cluster != "":
		return nil, Errorf(NotFound, "%s has no usable backup from cluster %s", r, cluster)
	case len(clusters) == 0:
		return nil, Errorf(NotFound, "%s has no usable backup", r)
	case len(clusters) > 1:
		return nil, Errorf(Invalid, "%s has backups from several clusters: %s; select one by its ID with --from-cluster", r, strings.Join(clusters, ", "))
	}
	slices.SortFunc(all, compareBackups)
	p.choose(all, latest)
	p.findTargets()
	p.findExports()
	return p, nil
}

func (p *RestoreAllPlan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, views.Printable(fmt.Sprintf(format, args...)))
}

// choose selects the backups from a list that compareBackups has sorted.
func (p *RestoreAllPlan) choose(all []*repo.Backup, latest bool) {
	groups, chosen := map[repo.ID][]*repo.Backup{}, map[string]*repo.Backup{}
	p.last = map[string]*repo.Backup{}
	for _, b := range all {
		groups[b.Group], p.last[b.Volume] = append(groups[b.Group], b), b
		p.newest[b.Volume] = newer(p.newest[b.Volume], b)
	}
	p.dropFormerNames()
	p.dropReplacedPaths()
	for _, b := range all {
		if newest := p.newest[b.Volume]; newest != nil && len(groups[b.Group]) >= b.GroupSize && volumeUUID(b) == volumeUUID(newest) {
			chosen[b.Volume] = newer(chosen[b.Volume], b)
		}
	}
	var older []string
	for _, volume := range slices.Sorted(maps.Keys(p.newest)) {
		if latest || chosen[volume] == nil {
			chosen[volume] = p.newest[volume]
		}
		b := chosen[volume]
		if p.chosen = append(p.chosen, b); b != p.newest[volume] {
			older = append(older, fmt.Sprintf("%s (%s UTC)", volume, b.Created.UTC().Format(time.DateTime)))
		}
	}
	if len(older) > 0 {
		p.warn("the newest backups of some volumes belong to an incomplete group, so earlier ones are restored: %s; use --latest to restore the newest",
			strings.Join(older, ", "))
	}
	p.warnOfSplitGroups(groups, chosen)
}

// newer returns the backup that was made later, unless it is of an older snapshot. earlier may be
// nil.
func newer(earlier, later *repo.Backup) *repo.Backup {
	if earlier != nil && predates(later, earlier) {
		return earlier
	}
	return later
}

func volumeUUID(b *repo.Backup) string { return backupView(b).VolumeUUID }

// dropFormerNames keeps only the last name of a volume that was renamed.
func (p *RestoreAllPlan) dropFormerNames() {
	current := map[string]*repo.Backup{} // by UUID
	for _, b := range slices.Backward(p.newestByDate()) {
		id := volumeUUID(b)
		if later := current[id]; later != nil && (later.Created.After(b.Created) || predates(b, later)) {
			p.warn("%s is not restored, because it was renamed to %s", b.Volume, later.Volume)
			delete(p.newest, b.Volume)
		} else if id != "" {
			current[id] = b
		}
	}
}

// dropReplacedPaths resolves the conflicts between a volume and a directory that had the same name
// at different times, in favor of the newer backup.
func (p *RestoreAllPlan) dropReplacedPaths() {
	volumes, directories := map[string]bool{}, map[string]bool{}
	for _, b := range slices.Backward(p.newestByDate()) {
		var above []string
		for dir := path.Dir(b.Volume); dir != "." && dir != "/"; dir = path.Dir(dir) {
			above = append(above, dir)
		}
		if directories[b.Volume] || slices.ContainsFunc(above, func(dir string) bool { return volumes[dir] }) {
			p.warn("%s is not restored, because its path conflicts with a newer volume; restore it separately with --to", b.Volume)
			delete(p.newest, b.Volume)
			continue
		}
		volumes[b.Volume] = true
		for _, dir := range above {
			directories[dir] = true
		}
	}
}

// newestByDate returns the newest backup of each volume, the oldest of them first.
func (p *RestoreAllPlan) newestByDate() []*repo.Backup {
	list := slices.SortedFunc(maps.Values(p.newest), compareBackups)
	slices.SortStableFunc(list, func(a, b *repo.Backup) int {
		x, _ := metadataOf(a) // the plan has only backups with valid metadata
		y, _ := metadataOf(b)
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(x.File, y.File), cmp.Compare(x.Layer, y.Layer))
	})
	return list
}

// warnOfSplitGroups warns of volumes that were backed up together with others, but are restored
// without them.
func (p *RestoreAllPlan) warnOfSplitGroups(groups map[repo.ID][]*repo.Backup, chosen map[string]*repo.Backup) {
	seen := map[repo.ID]bool{}
	for _, b := range p.chosen {
		if seen[b.Group] || b.GroupSize < 2 {
			continue
		}
		seen[b.Group] = true
		var restored []string
		for _, member := range groups[b.Group] {
			if chosen[member.Volume] == member {
				restored = append(restored, member.Volume)
			}
		}
		if others := b.GroupSize - len(restored); others > 0 {
			p.warn("the restore of %s may be inconsistent with %s of the same group, which cannot be restored from the same moment",
				english.Names("volume", restored, len(restored)), english.Count(others, "other volume"))
		}
	}
}

// findTargets finds the most recent record of each target, and warns of LUNs that will be missing.
func (p *RestoreAllPlan) findTargets() {
	for _, b := range p.newestByDate() {
		if m, _ := metadataOf(p.last[b.Volume]); m.Target != nil { // the plan has only backups with valid metadata
			p.targets[m.Target.IQN] = m.Target
		}
	}
	for _, iqn := range slices.Sorted(maps.Keys(p.targets)) {
		for _, l := range p.targets[iqn].LUNs {
			if p.newest[strings.TrimPrefix(l.Path, "/")] == nil {
				p.warn("LUN %d of target %s has no backup", l.Number, iqn)
			}
		}
	}
}

// findExports gives each export to the volume that had it last. Otherwise its clients could get the
// old data of a deleted volume.
func (p *RestoreAllPlan) findExports() {
	p.exports = map[string]string{}
	for _, b := range slices.Backward(p.newestByDate()) {
		m, _ := metadataOf(p.last[b.Volume]) // the plan has only backups with valid metadata
		for _, e := range m.Exports {
			if owner, taken := p.exports[e.Name]; taken {
				p.warn("%s does not get its export %s, which was later used for %s", b.Volume, e.Name, owner)
			} else {
				p.exports[e.Name] = b.Volume
			}
		}
	}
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
	rec := &recovery{Client: c, p: p, o: o, targets: map[string]error{}, quotas: map[string]uint64{}}
	var failures []error
	for index, b := range p.inRestoreOrder(!o.VolumesOnly) {
		if err := context.Cause(ctx); err != nil {
			return results, fmt.Errorf("%w; run the same command again to resume", err)
		}
		existed, err := rec.restoreVolume(ctx, b, index)
		result := views.Restored{Backup: backupView(b), Volume: b.Volume, Existed: existed}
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
	if err == nil && p.damaged > 0 {
		err = Errorf(Damaged, "%s could not be read, so volumes may be missing or out of date", english.Count(p.damaged, "backup"))
	}
	return results, err
}

// inRestoreOrder puts the LUNs that serve ploop disks last, after the files of those disks, or
// omits them.
func (p *RestoreAllPlan) inRestoreOrder(withDisks bool) []*repo.Backup {
	var volumes, disks []*repo.Backup
	for _, b := range p.chosen {
		if m, _ := metadataOf(b); m.Disk == "" {
			volumes = append(volumes, b)
		} else if withDisks {
			disks = append(disks, b)
		}
	}
	return append(volumes, disks...)
}

// recovery is one call of RestoreAll.
type recovery struct {
	*Client
	p       *RestoreAllPlan
	o       RestoreAllOptions
	targets map[string]error  // outcome of the restore of each target, by IQN
	quotas  map[string]uint64 // by directory
}

func (rec *recovery) restoreVolume(ctx context.Context, b *repo.Backup, index int) (existed bool, _ error) {
	run, err := rec.newRestore(ctx, rec.p.r, b, b.Volume, rec.o.Attributes)
	if err != nil {
		return false, err
	}
	access, err := metadataOf(rec.p.last[b.Volume])
	if err != nil {
		return false, err
	}
	run.guarded = !rec.o.VolumesOnly && (access.Target != nil || len(access.Exports) > 0)
	if run.guarded && access.Target != nil { // a mere copy must not pass for another path to the original
		run.serial, _ = fsm.ParseSnapshotID(run.m.Serial)
	}
	run.progress = BackupProgress{Volume: b.Volume, Index: index, Count: len(rec.p.chosen), Size: b.Size}.reporter(rec.o.Progress)
	if run.m.Disk == "" {
		if existed, err = run.restore(ctx); err != nil {
			return false, err
		}
	}
	for _, d := range access.directoriesAbove(run.path) {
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
		if err == nil && ownQuota(f) == 0 {
			_, err = rec.SetQuota(ctx, dir, limit)
		}
		if err != nil {
			return rec.Explain("restore the quota of "+dir[1:], err)
		}
	}
	return nil
}
