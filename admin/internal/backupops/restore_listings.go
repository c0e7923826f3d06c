package backupops

import (
	"context"
	"errors"
	"maps"
	"path"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
)

// listedNames is how many names a warning quotes.
const listedNames = 5

// plannedListing is the part of a listing that a plan restores. Its entries have absolute paths.
type plannedListing struct {
	b       *repo.Backup
	entries []Entry
}

// listingChooser adds the chosen listings to a plan. Each directory is restored from one listing,
// which also decides the backups of its files.
type listingChooser struct {
	*RestoreAllPlan
	byID     backupsByID
	chosen   map[string]*repo.Backup // by name
	uuids    map[string]*repo.Backup // the chosen backups of volumes
	accepted []string                // paths of the listings so far, which are newer

	deleted, older, mixed []string // names for warnings
}

// chooseListings reads the chosen listings, and replaces the backups that they contradict.
func (p *RestoreAllPlan) chooseListings(ctx context.Context, c Catalog, all, everything []*repo.Backup) error {
	s := &listingChooser{RestoreAllPlan: p, byID: byID(everything), chosen: map[string]*repo.Backup{}, uuids: map[string]*repo.Backup{}}
	for _, b := range p.Chosen {
		s.chosen[b.Volume], s.uuids[volumeUUID(b)] = b, b
	}
	listings := slices.DeleteFunc(slices.Clone(p.Chosen), func(b *repo.Backup) bool { return !IsListing(b.Volume) })
	slices.SortStableFunc(listings, func(a, b *repo.Backup) int { return p.chronology.order(b, a) })
	for _, b := range listings {
		if err := s.add(ctx, c, b); err != nil {
			return err
		}
	}
	s.warnOfOmissions(all)
	p.Chosen = slices.SortedFunc(maps.Values(s.chosen), compareBackups)
	return nil
}

func (s *listingChooser) isCovered(entry string) bool {
	return slices.ContainsFunc(s.accepted, func(root string) bool { return fsm.Within(entry, root) })
}

func (s *listingChooser) add(ctx context.Context, c Catalog, b *repo.Backup) error {
	root := pathOf(b.Volume)
	if s.isCovered(root) {
		delete(s.chosen, b.Volume)
		return nil
	}
	entries, err := c.readListing(ctx, b)
	if isDamage(err) || errors.Is(err, repo.ErrNoBackup) {
		s.Damaged++
		s.warn("backup %s cannot be used: %v; restore an earlier backup of that directory", Name(b), err)
		delete(s.chosen, b.Volume)
		return nil
	} else if err != nil {
		return err
	}
	l := &plannedListing{b: b}
	entries[0].UUID = volumeUUID(b) // the listings of 0.4 have it only there
	for _, e := range entries {
		if e.Path = path.Join(root, e.Path); !s.isCovered(e.Path) {
			l.entries = append(l.entries, e)
		}
	}
	for _, newer := range s.accepted {
		if fsm.Within(newer, root) {
			s.mixed = append(s.mixed, newer[1:])
		}
	}
	s.dropSuperseded(l)
	s.dropDisplaced(l)
	for _, e := range l.entries {
		if e.Backup != (repo.ID{}) {
			s.addMember(l, e)
		}
	}
	s.listings[b], s.accepted = l, append(s.accepted, root)
	return nil
}

// dropSuperseded removes the backups that would put something into a directory with files that was
// not there at the instant of the listing.
func (s *listingChooser) dropSuperseded(l *plannedListing) {
	types, hasFiles := map[string]string{}, map[string]bool{}
	for _, e := range l.entries {
		types[e.Path] = e.Type
		hasFiles[path.Dir(e.Path)] = hasFiles[path.Dir(e.Path)] || e.Type == typeFile
	}
	for name, b := range s.chosen {
		at := pathOf(name)
		if IsListing(name) || !fsm.Within(at, pathOf(l.b.Volume)) || s.isCovered(at) || types[at] == typeVolume {
			continue
		}
		m, _ := MetadataOf(b) // the plan has only backups with valid metadata
		switch later := s.chronology.order(b, l.b) > 0; {
		case types[at] != "":
			if later {
				s.older = append(s.older, name)
			}
		case later && m.IsFile:
			s.mixed = append(s.mixed, name)
			continue
		case later || !m.IsFile && !hasFiles[path.Dir(at)]:
			continue
		default:
			s.deleted = append(s.deleted, name)
		}
		delete(s.chosen, name)
	}
}

// dropDisplaced removes the entries whose name a directory with a newer backup has taken.
func (s *listingChooser) dropDisplaced(l *plannedListing) {
	below := map[string][]*repo.Backup{} // by directory
	for name, b := range s.chosen {
		if IsListing(name) {
			continue
		}
		for dir := path.Dir(pathOf(name)); dir != "/"; dir = path.Dir(dir) {
			below[dir] = append(below[dir], b)
		}
	}
	l.entries = slices.DeleteFunc(l.entries, func(e Entry) bool {
		displaced := e.Type != typeDirectory &&
			slices.ContainsFunc(below[e.Path], func(b *repo.Backup) bool { return s.chronology.decide("the path "+e.Path, b, l.b) >= 0 })
		if displaced && e.Type != typeVolume { // dropReplacedPaths has reported the volumes
			s.warn("%s is not restored, because its path conflicts with a newer volume; restore it separately with %s", e.Path[1:], s.options.to)
		}
		return displaced
	})
}

// addMember chooses the backup that a listing names for a file, or for a volume that has no newer
// one.
func (s *listingChooser) addMember(l *plannedListing, e Entry) {
	name, b := e.Path[1:], s.byID.member(e.Backup, e.Path)
	if b == nil {
		s.Damaged++
		s.warn("%s is missing from backup %s, because its own backup was deleted or is damaged", name, Name(l.b))
		delete(s.chosen, name)
		return
	}
	if later := s.chosen[name]; e.Type == typeVolume && later != nil && later.Sequence > b.Sequence && volumeUUID(later) != volumeUUID(b) {
		s.mixed = append(s.mixed, name) // the name, and its exports, belong to another volume now
		return
	}
	if own := s.uuids[volumeUUID(b)]; e.Type == typeVolume && own != nil && isNewer(own, b) {
		if own.Volume == name { // otherwise it was moved out of the directory since
			s.mixed = append(s.mixed, name)
		}
		return
	}
	if wasRenamed(b, s.latest[volumeUUID(b)]) { // and another volume has taken the new name
		return
	}
	if s.chosen[name] = b; e.Type == typeFile || s.Last[name] == nil {
		s.Last[name] = b
	}
	s.newest[name] = b
}

func pathNames(list []string) string {
	list = slices.Compact(slices.Sorted(slices.Values(list)))
	return english.Names("path", list[:min(len(list), listedNames)], len(list))
}

func (p *RestoreAllPlan) warnOfNewer(names []string) {
	p.warn("newer backups of %s are not used, because a directory is restored as it was at one instant", pathNames(names))
}

func (s *listingChooser) warnOfOmissions(all []*repo.Backup) {
	if len(s.deleted) > 0 {
		s.warn("%s had been deleted at the last backup of the directory; restore such a backup by its name if you need it", pathNames(s.deleted))
	}
	if len(s.older) > 0 {
		s.warnOfNewer(s.older)
	}
	if len(s.mixed) > 0 {
		s.warn("a newer backup of %s is used than of the directory above it, so the two are from different instants", pathNames(s.mixed))
	}
	var incomplete []string
	for _, b := range all {
		if m, _ := MetadataOf(b); m.PartOf != "" && s.Last[m.PartOf] == nil && !s.isCovered(pathOf(b.Volume)) {
			incomplete = append(incomplete, m.PartOf)
		}
	}
	if len(incomplete) > 0 {
		s.warn("the files below %s are not restored, because no backup of the directory was completed", pathNames(incomplete))
	}
	maps.DeleteFunc(s.newest, func(name string, _ *repo.Backup) bool { return s.chosen[name] == nil })
}

// PlanRestorePath plans the restore of a directory, or of a small file or link in one. name is
// PATH, PATH@latest or PATH@ID. It returns nil if the name stands for the backup of a single
// volume, or for nothing.
func (c Catalog) PlanRestorePath(ctx context.Context, name, cluster string) (*RestoreAllPlan, error) {
	scope, id := SplitName(name)
	cluster, err := c.clusterID(ctx, cluster)
	if err != nil {
		return nil, err
	}
	own, err := c.Find(ctx, name, cluster)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return nil, err
	}
	holder, err := c.listingWith(ctx, pathOf(scope), id, cluster, own)
	if err != nil || holder == nil && (own != nil || !isLatest(id)) {
		return nil, err
	}
	if holder != nil && isLatest(id) && cluster == "" {
		series, err := collect(c.Repo.Backups(ctx, holder.Volume))
		if err == nil {
			err = c.checkCluster(holder, views.Map(slices.DeleteFunc(series, func(b *repo.Backup) bool { return !c.includes(b) }), View))
		}
		if err != nil {
			return nil, err
		}
	}
	if holder != nil && scope == "" && id != "" {
		scope = holder.Volume
	}
	var unused []string
	choice := planChoice{cluster: cluster}
	if !isLatest(id) {
		choice.pinned = holder
	}
	p, err := c.plan(ctx, choice, func(b *repo.Backup) bool {
		m, _ := MetadataOf(b) // such a backup is reported and left out in any case
		switch at := pathOf(b.Volume); {
		case holder != nil && b.ID == holder.ID:
			return true
		case !fsm.Within(at, pathOf(scope)) || at == pathOf(scope) && !m.Directory:
			return false
		case holder != nil && (m.Directory || m.IsFile && m.PartOf == ""): // it is from another instant
			if isLatest(id) && b.Created.After(holder.Created) {
				unused = append(unused, b.Volume)
			}
			return false
		}
		return isLatest(id) || !b.Created.After(holder.Created)
	})
	if errors.Is(err, ErrNotFound) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if p.restrict(pathOf(scope)); len(unused) > 0 {
		p.warnOfNewer(unused)
	}
	return p, nil
}

// listingWith returns the newest listing at or above a path that has a directory, a link or a small
// file there. own is the backup that has the path as its name, if there is one.
func (c Catalog) listingWith(ctx context.Context, at, id, cluster string, own *repo.Backup) (best *repo.Backup, _ error) {
	switch {
	case own != nil && IsListing(own.Volume):
		if best = own; !isLatest(id) {
			return own, nil
		}
	case own != nil && !isLatest(id):
		return nil, nil
	}
	for directory := at; directory != "/"; {
		directory = path.Dir(directory)
		found, err := c.newestListingWith(ctx, directory, at, func(b *repo.Backup) bool {
			wanted := isLatest(id) || strings.HasPrefix(b.ID.String(), id)
			return wanted && c.includes(b) && isFromCluster(View(b), cluster) && isAfter(b, own) && isAfter(b, best)
		})
		if err != nil {
			return nil, err
		} else if found != nil {
			best = found
		}
	}
	return best, nil
}

func isAfter(b, other *repo.Backup) bool { return other == nil || new(chronology).order(b, other) > 0 }

func (c Catalog) newestListingWith(ctx context.Context, directory, at string, wanted func(*repo.Backup) bool) (*repo.Backup, error) {
	relative := relativeTo(directory, at)
	for b, err := range c.Repo.Backups(ctx, ListingName(directory)) {
		if err != nil {
			return nil, err
		}
		if b.Err != nil || !wanted(b) {
			continue
		}
		entries, err := c.readListing(ctx, b)
		if err != nil {
			return nil, errorf(ErrDamaged, "cannot read backup %s, which may contain %s: %w; specify the ID of a backup", Name(b), views.Printable(at[1:]), err)
		}
		if i := slices.IndexFunc(entries, func(e Entry) bool { return e.Path == relative }); i >= 0 {
			if entries[i].isInline() || entries[i].Type == typeDirectory {
				return b, nil
			}
			return nil, nil
		}
	}
	return nil, nil
}

// restrict removes everything outside a path from the plan.
func (p *RestoreAllPlan) restrict(scope string) {
	p.scope = scope
	maps.DeleteFunc(p.directories, func(at string, _ sighting) bool { return !fsm.Within(at, scope) && !fsm.Within(scope, at) })
	p.Chosen = slices.DeleteFunc(p.Chosen, func(b *repo.Backup) bool { return !IsListing(b.Volume) && !fsm.Within(pathOf(b.Volume), scope) })
	for _, l := range p.listings {
		l.entries = slices.DeleteFunc(l.entries, func(e Entry) bool { return !fsm.Within(e.Path, scope) })
	}
}

// SmallFile returns the contents of the file that a plan of PlanRestorePath restores, and the
// backup that has it. It fails for a directory or a link.
func (p *RestoreAllPlan) SmallFile() ([]byte, *repo.Backup, error) {
	for _, l := range p.listings {
		if len(l.entries) == 1 && l.entries[0].Type == typeFile {
			return l.entries[0].Content, l.b, nil
		}
	}
	return nil, nil, errorf(ErrInvalid, "%s is a directory or a link; restore it to a cluster, or name one of its files", views.Printable(p.scope[1:]))
}
