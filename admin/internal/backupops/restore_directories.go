package backupops

// # Directories of one name
//
// A directory is a tenant's boundary, and its name can pass to another tenant. Each backup
// therefore records the UUIDs of the directories above it. A path belongs to the directory that had
// it last, and a restore leaves out what was in an earlier one.

import (
	"cmp"
	"path"
	"slices"
	"time"

	"github.com/google/uuid"

	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/fsm"
)

// sighting is the record of a directory in a backup.
type sighting struct {
	DirectoryRecord
	in *repo.Backup
}

// directoryOwners has the most recent sighting of each path.
type directoryOwners map[string]sighting

// note keeps the later of two sightings of a path.
func (owners directoryOwners) note(s sighting, compare func(a, b sighting) (int, bool)) {
	last, known := owners[s.Path]
	if known {
		if order, _ := compare(s, last); order < 0 {
			return
		}
	}
	if s.TenantLimits == nil && s.UUID == last.UUID { // the entries of listings lack them
		s.TenantLimits = last.TenantLimits
	}
	owners[s.Path] = s
}

// compareSightings prefers the directory that the user has chosen by the ID of a listing.
func (p *RestoreAllPlan) compareSightings(a, b sighting) (order int, certain bool) {
	hint := 0
	if a.UUID != "" && b.UUID != "" {
		hint = cmp.Compare(a.UUID, b.UUID)
	}
	switch {
	case hint != 0 && a.in.ID == p.pinned:
		return 1, true
	case hint != 0 && b.in.ID == p.pinned:
		return -1, true
	}
	if order, certain = p.chronology.compare(a.in, b.in, hint); order == 0 {
		order = cmp.Compare(a.UUID, b.UUID) // a backup without UUIDs is the older one
	}
	return order, certain
}

func (p *RestoreAllPlan) noteDirectory(d DirectoryRecord, in *repo.Backup) {
	p.directories.note(sighting{d, in}, p.compareSightings)
}

// checkDirectoryOwners requires that the owner of each path was seen after all other directories.
func (p *RestoreAllPlan) checkDirectoryOwners(all []*repo.Backup) {
	var former []sighting
	current := map[string][]sighting{} // by path
	add := func(d DirectoryRecord, in *repo.Backup) {
		if s := (sighting{d, in}); p.directories.isFormer(d) {
			former = append(former, s)
		} else if d.UUID != "" {
			current[d.Path] = append(current[d.Path], s)
		}
	}
	for _, b := range all {
		for _, d := range directoriesOf(b) {
			add(d, b)
		}
	}
	for _, s := range p.listed {
		add(s.DirectoryRecord, s.in)
	}
	for _, s := range former {
		follows := func(other sighting) bool {
			order, certain := p.compareSightings(other, s)
			return certain && order > 0
		}
		if owner := p.directories[s.Path]; !follows(owner) && !slices.ContainsFunc(current[s.Path], follows) {
			p.chronology.cannotTell("the path "+s.Path, owner.in, s.in)
			return
		}
	}
}

// isFormer reports whether it is certain that another directory has taken the path of a recorded
// one.
func (owners directoryOwners) isFormer(d DirectoryRecord) bool {
	now := owners[d.Path].UUID
	return d.UUID != "" && now != "" && d.UUID != now
}

// current replaces records with the most recent ones of their paths.
func (owners directoryOwners) current(records []DirectoryRecord) []DirectoryRecord {
	return views.Map(records, func(d DirectoryRecord) DirectoryRecord {
		if last, known := owners[d.Path]; known {
			return last.DirectoryRecord
		}
		return d
	})
}

func directoriesAbove(b *repo.Backup) []DirectoryRecord {
	m, _ := MetadataOf(b) // the plan has only backups with valid metadata
	return m.DirectoriesAbove(pathOf(b.Volume))
}

// directoriesOf is directoriesAbove with the identity of the directory that a listing is of.
func directoriesOf(b *repo.Backup) []DirectoryRecord {
	if !IsListing(b.Volume) {
		return directoriesAbove(b)
	}
	return append(directoriesAbove(b), DirectoryRecord{Path: pathOf(b.Volume), UUID: volumeUUID(b)})
}

func (e *Entry) directory() DirectoryRecord {
	return DirectoryRecord{Path: e.Path, UUID: e.UUID, Attributes: e.Attributes, Quota: e.Quota}
}

// dropFormerDirectories removes the backups and the entries of listings that were in a directory
// whose path belongs to another one now.
func (p *RestoreAllPlan) dropFormerDirectories() {
	for b, l := range p.listings {
		for _, e := range l.entries {
			if e.Type == typeDirectory {
				p.noteDirectory(e.directory(), b)
				p.listed = append(p.listed, sighting{e.directory(), b})
			}
		}
	}
	var dropped []string
	p.Chosen = slices.DeleteFunc(p.Chosen, func(b *repo.Backup) bool {
		former := slices.ContainsFunc(directoriesOf(cmp.Or(p.newest[b.Volume], b)), p.directories.isFormer)
		if former {
			dropped = append(dropped, b.Volume)
			delete(p.newest, b.Volume)
			delete(p.listings, b)
		}
		return former
	})
	for _, l := range p.listings {
		dropped = append(dropped, l.dropFormer(p.directories)...)
	}
	if len(dropped) > 0 {
		p.warn("the restore leaves out %s, because another directory has since taken the name of the one that held the data; "+
			"restore it separately with %s if you need it", pathNames(dropped), p.options.to)
	}
}

// dropFormer returns the former directories that it has removed with their entries. The others get
// their most recent attributes and quotas.
func (l *plannedListing) dropFormer(owners directoryOwners) (dropped []string) {
	gone := map[string]bool{}
	for i, e := range l.entries {
		switch {
		case gone[path.Dir(e.Path)]:
			gone[e.Path] = true
		case e.Type == typeDirectory && owners.isFormer(e.directory()):
			gone[e.Path], dropped = true, append(dropped, ListingName(e.Path))
		case e.Type == typeDirectory:
			l.entries[i].Attributes, l.entries[i].Quota = owners[e.Path].Attributes, owners[e.Path].Quota
		}
	}
	l.entries = slices.DeleteFunc(l.entries, func(e Entry) bool { return gone[e.Path] })
	return dropped
}

// warnOfUnknownDirectories covers the backups that have no UUIDs of directories. Such a directory
// may have been replaced if the backups of its most recent volume began after those of another
// ended.
func (p *RestoreAllPlan) warnOfUnknownDirectories(all []*repo.Backup) {
	first, newest := map[[2]string]time.Time{}, directoryOwners{} // first is by directory and volume UUID
	for _, b := range all {
		for _, d := range directoriesOf(b) {
			if key := [2]string{d.Path, volumeUUID(b)}; first[key].IsZero() || b.Created.Before(first[key]) {
				first[key] = b.Created
			}
			newest.note(sighting{d, b}, p.compareSightings)
		}
	}
	var doubtful []string
	for _, b := range p.Chosen {
		last := cmp.Or(p.newest[b.Volume], b)
		if slices.ContainsFunc(directoriesOf(last), func(d DirectoryRecord) bool {
			owner, known := newest[d.Path]
			return known && (d.UUID == "" || owner.UUID == "") && first[[2]string{d.Path, volumeUUID(owner.in)}].After(last.Created)
		}) {
			doubtful = append(doubtful, b.Volume)
		}
	}
	if len(doubtful) > 0 {
		p.warn("%s may belong to an earlier directory of the same name, which backups of version 0.4 do not identify; "+
			"check that before you give a tenant access", pathNames(doubtful))
	}
}

func directoryUUID(cluster uuid.UUID, identity uint64) string {
	return views.UUIDText(fsm.DirectoryUUID(cluster[:], identity))
}
