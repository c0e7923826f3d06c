package backupops

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// Selection is what a run backs up.
type Selection struct {
	Items       []*Item  // volumes, snapshots, and files that are selected by name or label
	Directories []string // paths whose entries are backed up with a listing
	HasFiles    bool     // the volumes must be from the same instant as files
}

// listing is the content of an item that stands for a directory.
type listing struct {
	entries []*metapb.CapturedEntry
	members map[*metapb.CapturedEntry]*Item // the entries that have backups of their own
}

// capture takes the snapshots of the directories and files, and adds the items for them. Volumes
// that it leaves without a snapshot or an error are still to be taken.
func (run *Run) capture(ctx context.Context, s Selection) {
	request := &metapb.CaptureRequest{Paths: slices.Clone(s.Directories), FilesOnly: true, Labels: run.labels()}
	selected := map[string]*Item{}
	for _, it := range run.items {
		if s.HasFiles && it.Snapshot == nil && it.Err == nil {
			request.Paths, selected[it.File.GetPath()] = append(request.Paths, it.File.GetPath()), it
		}
	}
	if len(request.Paths) == 0 {
		return
	}
	reply, err := run.cluster.Capture(ctx, request)
	directories := fsm.Outermost(s.Directories)
	if err != nil {
		run.failCapture(directories, selected, err)
		return
	}
	run.describer.note(reply.Entries)
	var group []*Item
	for _, e := range reply.Entries {
		if it := run.itemFor(e, selected[e.Inode.Path], directories); it != nil {
			group = append(group, it)
		}
	}
	for _, directory := range directories {
		if it := run.listingItem(ctx, directory, reply.Entries, group); it != nil {
			run.items, group = append(run.items, it), append(group, it)
		}
	}
	for _, it := range group {
		it.created = time.Unix(reply.TimeUnix, 0).UTC()
	}
	formGroup(group)
}

// failCapture leaves the volumes to be tried on their own.
func (run *Run) failCapture(directories []string, selected map[string]*Item, err error) {
	for _, it := range selected {
		if it.File.GetIsFile() {
			it.Err = err
		}
	}
	for _, directory := range directories {
		run.items = append(run.items, &Item{Name: ListingName(directory), Err: err})
	}
}

// itemFor returns the item of a captured entry that needs a backup of its own, or nil. it is the
// item that has selected the entry by its name, if there is one.
func (run *Run) itemFor(e *metapb.CapturedEntry, it *Item, directories []string) *Item {
	name := e.Inode.Path[1:]
	switch importing := e.File.GetIncoming() != nil; {
	case it == nil && (e.Standby || importing) && e.Error != "":
		run.cluster.Warnf("%s is not backed up: %s", name, e.Error)
		return nil
	case it == nil && e.Error == "" && e.Snapshot.GetSize() == 0:
		if e.Snapshot != nil { // it has just been emptied
			run.cluster.DropSnapshots(e.Snapshot)
		}
		return nil
	case it == nil:
		it = &Item{Name: name}
		run.items = append(run.items, it)
	}
	it.File, it.Snapshot, it.taken, it.entry = cmp.Or(e.File, it.File), e.Snapshot, e.Snapshot != nil, e
	if i := slices.IndexFunc(directories, func(d string) bool { return fsm.Within(e.Inode.Path, d) }); i >= 0 && e.IsFile && e.File != nil {
		it.partOf = ListingName(directories[i])
	}
	if e.Error != "" {
		it.Err = errorf(ErrRefused, "%s", e.Error)
	} else if e.Snapshot.GetSize() == 0 && len(e.Content) == 0 {
		it.Err = errorf(ErrRefused, "it was emptied when its backup began")
	}
	return it
}

// listingItem returns the item of a directory, or nil if the backups of its volumes say it all.
func (run *Run) listingItem(ctx context.Context, directory string, all []*metapb.CapturedEntry, items []*Item) *Item {
	it := &Item{Name: ListingName(directory), listing: &listing{members: map[*metapb.CapturedEntry]*Item{}}}
	needed := run.describer.common.Schedule != ""
	for _, e := range all {
		if e.Standby && e.Inode.Path == directory { // the other site backs it up
			return nil
		}
		skipped := e.Standby || e.File.GetIncoming() != nil
		if fsm.Within(e.Inode.Path, directory) && !skipped {
			it.listing.entries, needed = append(it.listing.entries, e), needed || e.NeedsListing
		}
	}
	if len(it.listing.entries) == 0 || it.listing.entries[0].Inode.Kind != metapb.InodeKind_FOLDER {
		return &Item{Name: it.Name, Err: errorf(ErrNotFound, "the directory was deleted when its backup began")}
	}
	for _, member := range items {
		if e := member.entry; e.GetBesideFiles() && e.File != nil && e.File.Incoming == nil && fsm.Within(e.Inode.Path, directory) {
			it.listing.members[e] = member
		}
	}
	if it.entry = it.listing.entries[0]; needed {
		return it
	}
	for range run.repo.Backups(ctx, it.Name) { // an earlier listing has entries that are gone now
		return it
	}
	return nil
}

// backUpCaptured backs up a listing or a small file, whose data is in memory.
func (run *Run) backUpCaptured(ctx context.Context, it *Item) (_ *repo.Backup, err error) {
	data := it.entry.Content
	if it.listing != nil {
		if data, err = it.listing.encode(run.describer); err != nil {
			return nil, err
		}
	}
	s := repo.Source{Device: bytesDevice(data), Volume: it.Name, Created: it.created, Group: it.group, GroupSize: it.groupSize}
	if s.Metadata, err = run.describer.describe(ctx, it, uint64(len(data))); err != nil {
		return nil, err
	}
	return run.repo.Create(ctx, s)
}

// encode fails unless all members were backed up.
func (l *listing) encode(d *describer) ([]byte, error) {
	root := l.entries[0].Inode.Path
	entries := make([]Entry, len(l.entries))
	for i, e := range l.entries {
		entries[i] = Entry{Path: relativeTo(root, e.Inode.Path), Type: typeOf(e), Ownership: ownershipOf(e.Inode), Target: e.Inode.Target,
			Content: e.Content, Labels: e.Labels, Quota: e.Quota}
		if entries[i].Type == typeDirectory {
			entries[i].UUID = views.UUIDText(e.Uuid)
		}
		switch member := l.members[e]; {
		case member != nil && member.backup == nil:
			return nil, errorf(ErrRefused, "it would be incomplete without %s", member.Name)
		case member != nil:
			entries[i].Backup = member.backup.ID
		case entries[i].Type != typeVolume:
			entries[i].Attributes, entries[i].Exports = attr.ValuesOf(e.Own), d.exportsOf(e.Inode.Path)
		}
	}
	return encodeListing(entries)
}

func typeOf(e *metapb.CapturedEntry) string {
	switch {
	case e.Inode.Kind == metapb.InodeKind_FOLDER:
		return typeDirectory
	case e.Inode.Kind == metapb.InodeKind_SYMLINK:
		return typeLink
	case e.IsFile:
		return typeFile
	}
	return typeVolume
}

// relativeTo returns the part of a path below a directory, or ".".
func relativeTo(directory, entry string) string {
	return cmp.Or(strings.TrimPrefix(strings.TrimPrefix(entry, directory), "/"), ".")
}

// parentOf is path.Dir, except that the root of a listing has no parent.
func parentOf(entry string) string {
	if entry == "." {
		return ""
	}
	return path.Dir(entry)
}

// UUID returns the UUID of an item's volume or directory, or "" if it was not found.
func (it *Item) UUID() string {
	if it.entry != nil {
		return views.UUIDText(it.entry.Uuid)
	}
	return views.NewVolume(it.File).UUID
}
