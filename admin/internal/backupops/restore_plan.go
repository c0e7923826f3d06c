package backupops

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/internal/english"
)

// RestoreAllPlan is the restore of all volumes of a cluster.
type RestoreAllPlan struct {
	// Warnings say where the result is not the newest, or not a consistent, state of the volumes.
	Warnings []string

	Chosen      []*repo.Backup                 // one for each volume, by name, and then the displaced ones
	displaced   map[*repo.Backup]bool          // restored beside the volumes that have taken their names
	newest      map[string]*repo.Backup        // by volume; it has the most recent data
	Last        map[string]*repo.Backup        // by volume; it was made last, and has the most recent access restrictions
	latest      map[string]*repo.Backup        // by UUID, without files; it has the most recent data under any name
	Exports     map[string]string              // the volume that had an export last, by the export's name
	Targets     map[string]*TargetRecord       // the most recent record, by IQN
	schedules   map[string]string              // the schedule that last backed up a name
	reused      []*repo.Backup                 // left out, because their names have passed to other volumes
	deleted     map[*repo.Backup]bool          // their schedules have continued without them
	lag         map[*repo.Backup]time.Duration // behind the newest backup of the same schedule
	directories directoryOwners
	listed      []sighting // the directories in the listings that were read
	chronology  chronology
	pinned      repo.ID // of the listing that the user has named; zero: none
	listings    map[*repo.Backup]*plannedListing
	considered  map[*repo.Backup]bool // the backups that were not excluded by a path or a time
	scope       string                // the path to which the plan is restricted
	options     options
	Damaged     int // backups whose volume and cluster are unknown
}

// PlanRestoreAll chooses a backup of each volume of a cluster: the newest one whose group is
// complete or, with latest, the newest one. cluster is a name or an ID. It may be empty if the
// repository has the backups of only one cluster.
func (c Catalog) PlanRestoreAll(ctx context.Context, cluster string, latest bool) (*RestoreAllPlan, error) {
	return c.plan(ctx, planChoice{cluster: cluster, latest: latest, all: true}, func(*repo.Backup) bool { return true })
}

// planChoice is what the user has asked for.
type planChoice struct {
	cluster string
	latest  bool
	all     bool         // the whole cluster
	pinned  *repo.Backup // a listing that was named by its ID; may be nil
}

// dropAfterPinned removes the backups that followed those of the pinned listing's group. Dates
// cannot tell, because they have whole seconds and a clock can be wrong.
func (o planChoice) dropAfterPinned(all []*repo.Backup) []*repo.Backup {
	if o.pinned == nil || o.pinned.Group == (repo.ID{}) {
		return all
	}
	members := map[string]*repo.Backup{}
	for _, b := range all {
		if b.Group == o.pinned.Group {
			members[b.Volume] = b
		}
	}
	return slices.DeleteFunc(all, func(b *repo.Backup) bool { return members[b.Volume] != nil && b.Sequence > members[b.Volume].Sequence })
}

// plan is PlanRestoreAll for the backups that a function selects.
func (c Catalog) plan(ctx context.Context, o planChoice, selects func(*repo.Backup) bool) (*RestoreAllPlan, error) {
	all, err := c.Repo.All(ctx)
	if err != nil {
		return nil, err
	}
	initialized, err := c.Repo.Initialized(ctx)
	if err != nil {
		return nil, err
	}
	redated := redate(all)
	cluster, err := resolveCluster(views.Map(all, View), o.cluster)
	if err != nil {
		return nil, err
	}
	p := &RestoreAllPlan{newest: map[string]*repo.Backup{}, Targets: map[string]*TargetRecord{}, listings: map[*repo.Backup]*plannedListing{}, scope: "/",
		options: c.options()}
	everything := slices.Clone(all) // a listing and its group are judged by all of their backups
	all = slices.DeleteFunc(o.dropAfterPinned(all), func(b *repo.Backup) bool { return !selects(b) || !c.includes(b) })
	for _, b := range all {
		if _, err := MetadataOf(b); err != nil {
			p.Damaged++
			p.warn("backup %s cannot be used: %v", Name(b), err)
		}
	}
	all = slices.DeleteFunc(all, func(b *repo.Backup) bool { return View(b).ClusterID == "" })
	others := slices.DeleteFunc(slices.Clone(all), func(b *repo.Backup) bool { return isFromCluster(View(b), cluster) })
	all = slices.DeleteFunc(all, func(b *repo.Backup) bool { return !isFromCluster(View(b), cluster) })
	switch clusters := clustersOf(views.Map(all, View)); {
	case len(clusters) == 0 && !c.Before.IsZero():
		return nil, errorf(ErrNotFound, "%s has no usable backup from before %s UTC", c, c.Before.UTC().Format(time.DateTime))
	case len(clusters) == 0 && cluster != "":
		return nil, errorf(ErrNotFound, "%s has no usable backup from cluster %s", c, cluster)
	case len(clusters) == 0:
		return nil, errorf(ErrNotFound, "%s has no usable backup", c)
	case len(clusters) > 1:
		return nil, errorf(ErrInvalid, "%s has backups from several clusters: %s; select one by its ID with %s", c, strings.Join(clusters, ", "), c.options().cluster)
	}
	slices.SortFunc(all, compareBackups)
	p.chronology = newChronology(slices.DeleteFunc(slices.Clone(everything), func(b *repo.Backup) bool { return b.Err != nil }), initialized)
	if o.pinned != nil {
		p.pinned = o.pinned.ID
	}
	p.warnOfWrongDates(all, redated)
	groups := groupsOf(everything)
	p.choose(all, groups, o.latest, func(listing *repo.Backup) bool {
		return c.checkListing(ctx, listing, byID(groups[listing.Group])) == nil
	})
	p.dropFormerDirectories()
	if err := p.chooseListings(ctx, c, all, everything); err != nil {
		return nil, err
	}
	p.dropFormerDirectories() // the listings know further directories
	p.checkDirectoryOwners(all)
	p.warnOfUnknownDirectories(all)
	p.findEndedSeries(all)
	p.warnOfRelatedClusters(all, others)
	p.warnOfSplitGroups(groups)
	if o.pinned == nil {
		p.Warnings = append(p.Warnings, c.renameWarnings(p.Chosen, slices.DeleteFunc(slices.Clone(everything), selects))...)
	}
	p.findTargets()
	if p.findExports(); p.chronology.doubt != nil {
		return nil, p.chronology.doubt
	}
	if o.all {
		p.addDisplaced(all)
	}
	p.warnOfReusedNames()
	return p, nil
}

func (p *RestoreAllPlan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, views.Printable(fmt.Sprintf(format, args...)))
}

// groupsOf returns the usable backups of each group.
func groupsOf(all []*repo.Backup) map[repo.ID][]*repo.Backup {
	groups := map[repo.ID][]*repo.Backup{}
	for _, b := range all {
		if _, err := MetadataOf(b); err == nil {
			groups[b.Group] = append(groups[b.Group], b)
		}
	}
	return groups
}

// choose selects the backups from a list that compareBackups has sorted. It leaves the files of
// directories to chooseListings. isWhole reports whether all files of a listing can be restored.
func (p *RestoreAllPlan) choose(all []*repo.Backup, groups map[repo.ID][]*repo.Backup, latest bool, isWhole func(*repo.Backup) bool) {
	chosen := map[string]*repo.Backup{}
	p.Last, p.schedules, p.considered = map[string]*repo.Backup{}, map[string]string{}, map[*repo.Backup]bool{}
	p.directories = directoryOwners{}
	for _, b := range all {
		for _, d := range directoriesAbove(b) {
			p.noteDirectory(d, b)
		}
		p.considered[b] = true
		p.schedules[b.Volume] = cmp.Or(View(b).Schedule, p.schedules[b.Volume])
	}
	all = slices.DeleteFunc(slices.Clone(all), isPartOfListing)
	for _, b := range all {
		p.Last[b.Volume], p.newest[b.Volume] = b, newer(p.newest[b.Volume], b)
	}
	p.latest = latestByUUID(all)
	p.dropFormerNames()
	p.findReusedNames()
	p.dropReplacedPaths()
	for _, b := range all {
		if newest := p.newest[b.Volume]; newest != nil && len(groups[b.Group]) >= b.GroupSize && volumeUUID(b) == volumeUUID(newest) {
			chosen[b.Volume] = newer(chosen[b.Volume], b)
		}
	}
	needed := p.neededGroups(chosen, isWhole)
	var older []string
	for _, volume := range slices.Sorted(maps.Keys(p.newest)) {
		if b := chosen[volume]; latest || b == nil || !needed[b.Group] {
			chosen[volume] = p.newest[volume]
		}
		b := chosen[volume]
		if p.Chosen = append(p.Chosen, b); b != p.newest[volume] {
			older = append(older, fmt.Sprintf("%s (%s UTC)", volume, b.Created.UTC().Format(time.DateTime)))
		}
	}
	if len(older) > 0 {
		p.warn("the newest backups of some volumes belong to an incomplete group, so earlier ones are restored: %s; use --latest to restore the newest",
			strings.Join(older, ", "))
	}
}

// neededGroups returns the groups of the complete backups that offer more than the newest ones:
// those are from different instants, or a listing among them lacks files. An incomplete group alone
// proves no failure, because retention deletes members too.
func (p *RestoreAllPlan) neededGroups(complete map[string]*repo.Backup, isWhole func(*repo.Backup) bool) map[repo.ID]bool {
	needed, successors := map[repo.ID]bool{}, map[repo.ID]repo.ID{}
	for name, b := range complete {
		newest := p.newest[name]
		other, known := successors[b.Group]
		successors[b.Group] = newest.Group
		needed[b.Group] = needed[b.Group] || known && other != newest.Group || IsListing(name) && newest != b && !isWhole(newest)
	}
	return needed
}

// newer returns the backup that was made later, unless it is of an older snapshot. earlier may be
// nil.
func newer(earlier, later *repo.Backup) *repo.Backup {
	if earlier != nil && predates(later, earlier) {
		return earlier
	}
	return later
}

func isPartOfListing(b *repo.Backup) bool { return View(b).PartOf != "" }

func volumeUUID(b *repo.Backup) string { return View(b).VolumeUUID }

func latestByUUID(all []*repo.Backup) map[string]*repo.Backup {
	last := map[string]*repo.Backup{}
	for _, b := range all {
		m, _ := MetadataOf(b) // the plan has only backups with valid metadata
		if other := last[m.UUID]; !m.IsFile && (other == nil || !isNewer(other, b)) {
			last[m.UUID] = b
		}
	}
	return last
}

// wasRenamed reports whether later, a backup of the same volume or nil, has newer data under
// another name.
func wasRenamed(b, later *repo.Backup) bool {
	return later != nil && volumeUUID(b) != "" && later.Volume != b.Volume && isNewer(later, b)
}

// dropFormerNames keeps only the last name of a volume that was renamed, even if another volume has
// taken that name.
func (p *RestoreAllPlan) dropFormerNames() {
	current := map[string]*repo.Backup{} // by UUID
	for _, b := range slices.Backward(p.newestByDate()) {
		id := volumeUUID(b)
		if later := cmp.Or(p.latest[id], current[id]); wasRenamed(b, later) {
			p.warn("%s is not restored, because the volume has newer data under the name %s", b.Volume, later.Volume)
			delete(p.newest, b.Volume)
		} else {
			current[id] = b
		}
	}
}

// dropReplacedPaths resolves the conflicts between a volume and a directory that had the same name
// at different times, in favor of the newer backup.
func (p *RestoreAllPlan) dropReplacedPaths() {
	below := map[string][]*repo.Backup{} // by the name of a volume, the newest first
	for _, b := range slices.Backward(p.newestByDate()) {
		for dir := path.Dir(b.Volume); dir != "." && dir != "/"; dir = path.Dir(dir) {
			if p.newest[dir] != nil {
				below[dir] = append(below[dir], b)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(below)) {
		volume, losers := p.newest[name], below[name]
		if volume == nil {
			continue
		}
		if slices.ContainsFunc(losers, func(b *repo.Backup) bool {
			return cmp.Or(p.chronology.decide("the path /"+name, b, volume), compareByDate(b, volume)) >= 0
		}) {
			losers = []*repo.Backup{volume}
		}
		for _, b := range losers {
			p.warn("%s is not restored, because its path conflicts with a newer volume; restore it separately with %s", b.Volume, p.options.to)
			delete(p.newest, b.Volume)
		}
	}
}

// newestByDate returns the newest backup of each volume, the oldest of them first.
func (p *RestoreAllPlan) newestByDate() []*repo.Backup {
	list := slices.SortedFunc(maps.Values(p.newest), compareBackups)
	slices.SortStableFunc(list, compareByDate)
	return list
}

// compareByDate orders backups by the time of their data. Dates have whole seconds.
func compareByDate(a, b *repo.Backup) int {
	if order := a.Created.Compare(b.Created); order != 0 {
		return order
	}
	x, _ := MetadataOf(a) // without metadata, the order is unknown
	y, _ := MetadataOf(b)
	return cmp.Or(cmp.Compare(x.File, y.File), cmp.Compare(x.Layer, y.Layer))
}

// isNewer reports whether a has more recent data of a volume than b.
func isNewer(a, b *repo.Backup) bool {
	return predates(b, a) || compareByDate(a, b) > 0 && !predates(a, b)
}

// warnOfSplitGroups warns of volumes that were backed up together with others, but are restored
// without them.
func (p *RestoreAllPlan) warnOfSplitGroups(groups map[repo.ID][]*repo.Backup) {
	seen, chosen := map[repo.ID]bool{}, map[string]*repo.Backup{}
	for _, b := range p.Chosen {
		chosen[b.Volume] = b
	}
	for _, b := range p.Chosen {
		if seen[b.Group] || b.GroupSize < 2 {
			continue
		}
		seen[b.Group] = true
		var restored []string
		others := b.GroupSize
		for _, member := range groups[b.Group] {
			if chosen[member.Volume] == member {
				restored, others = append(restored, member.Volume), others-1
			} else if isPartOfListing(member) || !p.considered[member] {
				others--
			}
		}
		if slices.Sort(restored); others > 0 {
			p.warn("the restore of %s may be inconsistent with %s of the same group, which cannot be restored from the same moment",
				english.Names("volume", restored, len(restored)), english.Count(others, "other volume"))
		}
	}
}

// findTargets finds the most recent record of each target, and warns of LUNs that will be missing.
func (p *RestoreAllPlan) findTargets() {
	sources := map[string]*repo.Backup{} // by IQN
	for _, b := range slices.Backward(p.newestByDate()) {
		m, _ := MetadataOf(p.Last[b.Volume]) // the plan has only backups with valid metadata
		if m.Target == nil {
			continue
		}
		iqn := m.Target.IQN
		if source := sources[iqn]; source != nil {
			order, certain := p.chronology.compare(b, source, 0)
			if !certain && m.Target.reassignsLUN(p.Targets[iqn]) {
				p.chronology.cannotTell("a LUN of target "+iqn, source, b)
			}
			if order <= 0 {
				continue
			}
		}
		p.Targets[iqn], sources[iqn] = m.Target, b
	}
	for _, iqn := range slices.Sorted(maps.Keys(p.Targets)) {
		for _, l := range p.Targets[iqn].LUNs {
			if b := p.newest[strings.TrimPrefix(l.Path, "/")]; b == nil || !l.isOf(b) {
				p.warn("LUN %d of target %s has no backup", l.Number, iqn)
			}
		}
	}
}

// findExports gives each export to the volume that had it last. Otherwise its clients could get the
// old data of a deleted volume.
func (p *RestoreAllPlan) findExports() {
	p.Exports = map[string]string{}
	for _, b := range slices.Backward(p.newestByDate()) {
		m, _ := MetadataOf(p.Last[b.Volume]) // the plan has only backups with valid metadata
		for _, e := range m.Exports {
			owner, taken := p.Exports[e.Name]
			loser := b.Volume
			if !taken || p.chronology.decide("the export "+e.Name, b, p.newest[owner]) > 0 {
				p.Exports[e.Name], loser = b.Volume, owner
			}
			if taken {
				p.warn("%s does not get its export %s, which was later used for %s", loser, e.Name, p.Exports[e.Name])
			}
		}
	}
}
