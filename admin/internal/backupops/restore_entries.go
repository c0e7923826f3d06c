package backupops

import (
	"context"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"path"
	"slices"

	"golang.org/x/sync/errgroup"

	"pstorage/admin/attr"
	"pstorage/admin/views"
	"pstorage/backup/repo"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
)

// entriesInFlight is how many small files are restored at a time.
const entriesInFlight = 16

// Namespace is what the restore of a directory needs from a cluster, besides a Destination.
type Namespace interface {
	// Inode returns the entry of a directory, or nil if there is none. Directory 0 returns the root.
	Inode(ctx context.Context, directory uint64, name string) (*metapb.Inode, error)
	// MakeInode returns ErrExists unless the name is free, or was taken with the same token.
	MakeInode(ctx context.Context, request *metapb.MakeInodeRequest) (*metapb.Inode, error)
	// ChangeInode changes an owner, a mode, times or an extended attribute.
	ChangeInode(ctx context.Context, request *metapb.ChangeInodeRequest) error
	// WriteContent replaces the contents of a small file.
	WriteContent(ctx context.Context, request *metapb.WriteContentRequest) error
	// Annotate sets attributes and labels.
	Annotate(ctx context.Context, path string, values attr.Values, labels views.Labels) error
}

// treeRestore restores the entries of one listing. Every step can be repeated: an entry is created
// with a token that identifies it to a later run, and a small file gets its contents last.
type treeRestore struct {
	rec *Recovery
	*plannedListing
	inodes    map[string]uint64 // of the directories, by recorded path
	ours      []Entry           // the directories whose owners and times are restored
	conflicts map[string]error  // by the recorded path of a directory whose files are not restored
}

// prepare finds conflicts, and creates the directories.
func (t *treeRestore) prepare(ctx context.Context) error {
	if len(t.entries) == 0 {
		return nil
	}
	top := t.entries[0].Path
	if t.rec.destination(top) == top {
		m, _ := MetadataOf(t.b) // the plan has only backups with valid metadata
		if err := createDirectories(ctx, t.rec.to, t.rec.p.directories.current(m.DirectoriesAbove(top)), t.rec.overrides); err != nil {
			return err
		}
	}
	parent, err := findParent(ctx, t.rec.to, t.rec.destination(top))
	if err != nil {
		return err
	}
	t.inodes[path.Dir(top)] = parent
	created := map[string]bool{} // such a directory is empty
	for _, e := range t.entries {
		var err error
		if e.Type == typeDirectory {
			created[e.Path], err = t.makeDirectory(ctx, e)
		} else if directory := path.Dir(e.Path); e.Type != typeVolume && !created[directory] && t.conflicts[directory] == nil {
			err = t.checkFree(ctx, e)
		}
		if err != nil {
			return fmt.Errorf("cannot restore %s: %w", t.rec.destination(e.Path)[1:], err)
		}
	}
	return nil
}

// findParent returns the inode number of the directory that contains a path. It creates the
// directories that are missing.
func findParent(ctx context.Context, to Namespace, at string) (uint64, error) {
	var names []string
	for directory := path.Dir(at); directory != "/"; directory = path.Dir(directory) {
		names = append(names, path.Base(directory))
	}
	n, err := to.Inode(ctx, 0, "")
	for _, name := range slices.Backward(names) {
		if err != nil {
			return 0, err
		}
		parent := n.GetId()
		if n, err = to.Inode(ctx, parent, name); err == nil && n == nil {
			n, err = to.MakeInode(ctx, &metapb.MakeInodeRequest{Folder: parent, Name: name, Kind: metapb.InodeKind_FOLDER, Mode: defaultDirectoryMode})
		}
	}
	return n.GetId(), err
}

const defaultDirectoryMode = 0o755

func (t *treeRestore) request(e Entry) *metapb.MakeInodeRequest {
	token := tokenOf(string(t.b.ID[:]) + e.Path)
	if e.Type == typeDirectory {
		token = t.rec.p.directories.current([]DirectoryRecord{e.directory()})[0].token()
	}
	kind := map[string]metapb.InodeKind{typeDirectory: metapb.InodeKind_FOLDER, typeLink: metapb.InodeKind_SYMLINK}[e.Type]
	return &metapb.MakeInodeRequest{Folder: t.inodes[path.Dir(e.Path)], Name: path.Base(t.rec.destination(e.Path)), Kind: kind,
		Mode: e.Mode, Uid: e.UID, Gid: e.GID, Target: e.Target, Token: token}
}

func tokenOf(identity string) uint64 {
	token := fnv.New64a()
	token.Write([]byte(identity))
	return token.Sum64() | 1
}

// makeDirectory leaves an existing directory as it is, unless nobody has chosen its owner and mode.
func (t *treeRestore) makeDirectory(ctx context.Context, e Entry) (created bool, err error) {
	to, request, at := t.rec.to, t.request(e), t.rec.destination(e.Path)
	var n *metapb.Inode
	if at == "/" {
		n, err = to.Inode(ctx, 0, "")
	} else if n, err = to.Inode(ctx, request.Folder, request.Name); err == nil {
		created = n == nil
		if made, makeErr := to.MakeInode(ctx, request); makeErr == nil {
			t.inodes[e.Path], t.ours, t.rec.quotas[at] = made.Id, append(t.ours, e), e.Quota
			return created, errors.Join(setOwnership(ctx, to, made.Id, e.Ownership), to.Annotate(ctx, at, overridden(e.Attributes, t.rec.overrides), nil))
		} else if created || !errors.Is(makeErr, ErrExists) {
			return false, makeErr
		}
	}
	switch {
	case err != nil:
		return false, err
	case n.Kind != metapb.InodeKind_FOLDER:
		return false, errorf(ErrExists, "it already exists, and is not a directory; rename it, or restore with %s", t.rec.p.options.to)
	}
	if t.inodes[e.Path] = n.Id; at != "/" {
		t.rec.quotas[at] = e.Quota
	}
	if n.Mode == defaultDirectoryMode && n.Uid == 0 && n.Gid == 0 {
		t.ours = append(t.ours, e)
		return false, setOwnership(ctx, to, n.Id, e.Ownership)
	}
	return false, nil
}

// checkFree records a conflict if the name of a file or link is in use, other than by an earlier
// run of this restore. Adding the rest of that directory would mix two states of it.
func (t *treeRestore) checkFree(ctx context.Context, e Entry) error {
	at := t.rec.destination(e.Path)
	f, err := t.rec.to.Find(ctx, "restore "+at[1:], at)
	if err != nil || f == nil {
		return err
	}
	ours := f.GetLabels()[views.RestoredLabel] == e.Backup.String()
	if e.isInline() {
		if _, err = t.rec.to.MakeInode(ctx, t.request(e)); err != nil && !errors.Is(err, ErrExists) {
			return err
		}
		ours = err == nil
	}
	if !ours {
		t.conflicts[path.Dir(e.Path)] = errorf(ErrExists,
			"%s already exists, and a restore never overwrites a file or mixes two states of a directory; rename it, or restore with %s. "+
				"To resume a restore that began before backup %s existed, specify the ID of the earlier backup", at[1:], t.rec.p.options.to, Name(t.b))
	}
	return nil
}

// finish restores the small files and links, and then the times of the directories.
func (t *treeRestore) finish(ctx context.Context, progress func(int64)) error {
	t.recallSchedule()
	g, running := errgroup.WithContext(ctx)
	g.SetLimit(entriesInFlight)
	for i, e := range t.entries {
		if e.isInline() && t.conflicts[path.Dir(e.Path)] == nil && running.Err() == nil {
			progress(t.b.Size * int64(i) / int64(len(t.entries)))
			g.Go(func() error {
				if err := t.restoreInline(running, e); err != nil {
					return fmt.Errorf("cannot restore %s: %w", t.rec.destination(e.Path)[1:], err)
				}
				return nil
			})
		}
	}
	err := errors.Join(g.Wait(), context.Cause(ctx))
	for i := 0; i < len(t.ours) && err == nil; i++ {
		e := t.ours[i]
		err = t.rec.to.ChangeInode(ctx, &metapb.ChangeInodeRequest{Id: t.inodes[e.Path], Accessed: &e.Accessed, Modified: &e.Modified})
	}
	for _, e := range t.entries {
		err = errors.Join(err, t.conflicts[e.Path])
	}
	if len(t.entries) > 0 && t.entries[0].Type != typeDirectory {
		err = errors.Join(err, t.conflicts[path.Dir(t.entries[0].Path)])
	}
	return err
}

// recallSchedule labels one small file with the directory's schedule, if no large file has the
// label.
func (t *treeRestore) recallSchedule() {
	schedule := t.rec.p.schedules[t.b.Volume]
	first := slices.IndexFunc(t.entries, func(e Entry) bool { return e.Type == typeFile })
	if schedule == "" || first < 0 || t.rec.volumesOnly || slices.ContainsFunc(t.entries, func(e Entry) bool { return e.Backup != repo.ID{} }) {
		return
	}
	labels := views.Labels{metapb.ScheduleLabel: schedule}
	if maps.Copy(labels, t.entries[first].Labels); fsm.CheckLabels(labels) == nil {
		t.entries[first].Labels = labels
	}
}

// restoreInline restricts access before it writes the contents, which may describe a ploop disk.
func (t *treeRestore) restoreInline(ctx context.Context, e Entry) error {
	to, at := t.rec.to, t.rec.destination(e.Path)
	n, err := to.MakeInode(ctx, t.request(e))
	if written := e.Type == typeFile && n.GetRevision() != 1; err != nil || written {
		return err
	}
	delete(e.Attributes, "chunk-size") // it is fixed once the file exists
	err = errors.Join(setOwnership(ctx, to, n.Id, e.Ownership), to.Annotate(ctx, at, overridden(e.Attributes, t.rec.overrides), e.Labels))
	if err == nil && len(e.Exports) > 0 {
		err = t.rec.restoreFileExports(ctx, t.b, at, e.Exports)
	}
	if err != nil || len(e.Content) == 0 {
		return err
	}
	return to.WriteContent(ctx, &metapb.WriteContentRequest{Id: n.Id, Revision: n.Revision, Content: e.Content, Modified: e.Modified})
}

func setOwnership(ctx context.Context, to Namespace, id uint64, o Ownership) error {
	for name, value := range o.Extended {
		if err := to.ChangeInode(ctx, &metapb.ChangeInodeRequest{Id: id, Attribute: name, Value: value, How: metapb.AttributeChange_SET}); err != nil {
			return err
		}
	}
	return to.ChangeInode(ctx, &metapb.ChangeInodeRequest{Id: id, Mode: &o.Mode, Uid: &o.UID, Gid: &o.GID, Accessed: &o.Accessed, Modified: &o.Modified})
}

// conflictOf returns the reason why a file's own backup is not restored, if there is one.
func (rec *Recovery) conflictOf(b *repo.Backup) error {
	m, _ := MetadataOf(b) // the plan has only backups with valid metadata
	for _, t := range rec.trees {
		if err := t.conflicts[path.Dir(pathOf(b.Volume))]; err != nil && m.PartOf != "" {
			return fmt.Errorf("cannot restore %s: %w", b.Volume, err)
		}
	}
	return nil
}
