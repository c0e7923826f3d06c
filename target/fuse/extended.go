package fuse

import (
	"context"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
	"unicode/utf8"

	"pstorage/blockstore/block"
	"pstorage/blockstore/files"
)

const (
	// snapshotsName is in every folder, and shows the snapshots of its volumes. List does not tell it,
	// so that tools which copy or delete a tree leave it out.
	snapshotsName = ".snapshots"
	// infoName is in the root, and has files that describe the mount. List does not tell it either.
	infoName = ".pstorage.info"
)

// Numbers of the nodes that only the mount has. The cluster's own numbers begin at 1, and are never
// given again; they do not get that far.
const (
	infoFolder      files.ID = 1 << 63 // its files have the next numbers
	snapshotsFolder files.ID = 1<<63 | 1<<62
	firstSnapshot   files.ID = 1<<63 | 1<<61
)

// Snapshot is a snapshot of a volume, as a file.
type Snapshot struct {
	ID      [16]byte
	Name    string // VOLUME@SNAPSHOT, without the folder
	Volume  string // the name of its volume in the cluster, without the folder
	Size    int64  // bytes
	Created time.Time
	// Deleted has the owner and permissions of the snapshot's file, if that has lost its name.
	Deleted *files.Info
}

// Snapshots has the cluster's snapshots.
type Snapshots interface {
	// In lists the snapshots of the volumes in a folder, sorted by name; of one volume, if that is
	// named.
	In(ctx context.Context, folder files.ID, volume string) ([]Snapshot, error)
	// Open opens a snapshot for reading.
	Open(ctx context.Context, folder files.ID, s Snapshot) (block.Device, error)
}

// Text is a file of .pstorage.info.
type Text struct {
	Name string
	Read func() string
}

// extended is a namespace with further nodes, which can only be read.
type extended struct {
	files.Namespace
	snapshots Snapshots
	texts     []Text

	mu      sync.Mutex
	numbers map[[16]byte]files.ID
	shown   []shownSnapshot // by number, from firstSnapshot on
}

// shownSnapshot is a snapshot that has a number.
type shownSnapshot struct {
	Snapshot
	folder files.ID
	volume files.Info // as it was last seen
}

// info describes the snapshot as a file that only the readers of its volume can read.
func (s shownSnapshot) info(id files.ID) files.Info {
	info := describe(id, s.Size, s.Created)
	info.Mode, info.UID, info.GID = s.volume.Mode&0o444, s.volume.UID, s.volume.GID
	return info
}

// volumeName returns the part of VOLUME@SNAPSHOT before the last @.
func volumeName(snapshot string) string {
	return snapshot[:max(strings.LastIndexByte(snapshot, '@'), 0)]
}

func extend(n files.Namespace, o Options) *extended {
	return &extended{Namespace: n, snapshots: o.Snapshots, texts: o.Texts, numbers: map[[16]byte]files.ID{}}
}

// only reports whether a node is one of the mount's own.
func only(id files.ID) bool { return id >= infoFolder }

// reserved reports whether no node of the cluster can be seen under this name.
func (x *extended) reserved(folder files.ID, name string) bool {
	return only(folder) || name == snapshotsName && x.snapshots != nil || folder == files.Root && name == infoName && x.texts != nil
}

// number gives a snapshot its number.
func (x *extended) number(s shownSnapshot) files.ID {
	x.mu.Lock()
	defer x.mu.Unlock()
	id, known := x.numbers[s.ID]
	if !known {
		id = firstSnapshot + files.ID(len(x.shown))
		x.numbers[s.ID] = id
		x.shown = append(x.shown, s)
	}
	x.shown[id-firstSnapshot] = s
	return id
}

func (x *extended) snapshot(id files.ID) (s shownSnapshot, ok bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if id < firstSnapshot || id >= firstSnapshot+files.ID(len(x.shown)) {
		return s, false
	}
	return x.shown[id-firstSnapshot], true
}

// Lookup implements files.Namespace.
func (x *extended) Lookup(ctx context.Context, folder files.ID, name string) (files.Info, error) {
	switch {
	case !x.reserved(folder, name):
		return x.Namespace.Lookup(ctx, folder, name)
	case folder == files.Root && name == infoName:
		return x.Stat(ctx, infoFolder)
	case !only(folder):
		return x.Stat(ctx, snapshotsFolder|folder)
	case !utf8.ValidString(name):
		return files.Info{}, syscall.ENOENT
	}
	entries, err := x.entries(ctx, folder, volumeName(name))
	if err != nil {
		return files.Info{}, err
	}
	for _, e := range entries {
		if e.Name == name {
			return e.Info, nil
		}
	}
	return files.Info{}, syscall.ENOENT
}

// Stat implements files.Namespace.
func (x *extended) Stat(ctx context.Context, id files.ID) (files.Info, error) {
	if !only(id) {
		return x.Namespace.Stat(ctx, id)
	}
	if s, ok := x.snapshot(id); ok {
		return x.statSnapshot(ctx, id, s)
	}
	if id&snapshotsFolder == snapshotsFolder { // it reveals no more than a listing of its directory
		info, err := x.Namespace.Stat(ctx, id&^snapshotsFolder)
		return files.Info{ID: id, Kind: files.Folder, Mode: info.Mode & 0o555, UID: info.UID, GID: info.GID, Links: 2,
			Accessed: info.Accessed, Modified: info.Modified, Changed: info.Changed}, err
	}
	if i := int(id - infoFolder - 1); id > infoFolder && i < len(x.texts) {
		return describe(id, int64(len(x.texts[i].Read())), time.Now()), nil
	}
	return files.Info{ID: id, Kind: files.Folder, Mode: 0o555, Links: 2}, nil
}

// statSnapshot describes a snapshot with the current permissions of its volume. If the volume has
// another number by now, the last known ones hold until the name is looked up again.
func (x *extended) statSnapshot(ctx context.Context, id files.ID, s shownSnapshot) (files.Info, error) {
	if s.Deleted != nil {
		return s.info(id), nil
	}
	volume, err := x.Namespace.Stat(ctx, s.volume.ID)
	if err == nil {
		s.volume = volume
	} else if files.Errno(err) != syscall.ENOENT {
		return files.Info{}, err
	}
	return s.info(id), nil
}

// describe describes a file that only the mount has.
func describe(id files.ID, size int64, at time.Time) files.Info {
	return files.Info{ID: id, Mode: 0o444, Size: size, Links: 1, Accessed: at, Modified: at, Changed: at}
}

// List implements files.Namespace.
func (x *extended) List(ctx context.Context, folder files.ID, after string, limit int) ([]files.Entry, error) {
	if !only(folder) {
		return x.Namespace.List(ctx, folder, after, limit)
	}
	entries, err := x.entries(ctx, folder, "")
	if err != nil {
		return nil, err
	}
	first, _ := slices.BinarySearchFunc(entries, after, func(e files.Entry, after string) int {
		if e.Name <= after {
			return -1
		}
		return 1
	})
	return entries[first:min(len(entries), first+limit)], nil
}

// entries returns the entries of a folder that only the mount has, sorted by name: all, or those of
// one volume.
func (x *extended) entries(ctx context.Context, folder files.ID, volume string) (all []files.Entry, err error) {
	if folder == infoFolder {
		for i, t := range x.texts {
			info, err := x.Stat(ctx, infoFolder+1+files.ID(i))
			if err != nil {
				return nil, err
			}
			all = append(all, files.Entry{Name: t.Name, Info: info})
		}
		return all, nil
	}
	return x.snapshotEntries(ctx, folder, volume)
}

// snapshotEntries is entries for a directory of snapshots.
func (x *extended) snapshotEntries(ctx context.Context, folder files.ID, volume string) (all []files.Entry, err error) {
	snapshots, err := x.snapshots.In(ctx, folder&^snapshotsFolder, volume)
	if err != nil {
		return nil, err
	}
	volumes := map[string]files.Info{}
	for _, s := range snapshots {
		name := volumeName(s.Name)
		info, known := volumes[name]
		if s.Deleted != nil { // the present file of that name may have another owner
			info = *s.Deleted
		} else if !known { // the snapshots of a volume that has just lost its name get mode 0
			if info, err = x.Namespace.Lookup(ctx, folder&^snapshotsFolder, name); err != nil && files.Errno(err) != syscall.ENOENT {
				return nil, err
			}
			volumes[name] = info
		}
		shown := shownSnapshot{s, folder, info}
		all = append(all, files.Entry{Name: s.Name, Info: shown.info(x.number(shown))})
	}
	return all, nil
}

// Parent implements files.Namespace.
func (x *extended) Parent(ctx context.Context, folder files.ID) (files.ID, error) {
	switch {
	case !only(folder):
		return x.Namespace.Parent(ctx, folder)
	case folder == infoFolder:
		return files.Root, nil
	}
	return folder &^ snapshotsFolder, nil
}

// Open implements files.Namespace.
func (x *extended) Open(ctx context.Context, id files.ID) (files.File, error) {
	if !only(id) {
		return x.Namespace.Open(ctx, id)
	}
	info, err := x.Stat(ctx, id)
	if err != nil {
		return nil, err
	}
	if s, ok := x.snapshot(id); ok {
		device, err := x.snapshots.Open(ctx, s.folder&^snapshotsFolder, s.Snapshot)
		if err != nil {
			return nil, err
		}
		return &snapshotFile{readOnly{info}, device}, nil
	}
	return textFile{readOnly{info}, strings.NewReader(x.texts[id-infoFolder-1].Read())}, nil
}

// OpenForReading implements files.ReadOpener.
func (x *extended) OpenForReading(ctx context.Context, id files.ID) (files.File, error) {
	if opener, ok := x.Namespace.(files.ReadOpener); ok && !only(id) {
		return opener.OpenForReading(ctx, id)
	}
	return x.Open(ctx, id)
}

// Create implements files.Namespace.
func (x *extended) Create(ctx context.Context, folder files.ID, name string, n files.New) (files.Info, error) {
	if x.reserved(folder, name) {
		return files.Info{}, syscall.EROFS
	}
	return x.Namespace.Create(ctx, folder, name, n)
}

// Remove implements files.Namespace.
func (x *extended) Remove(ctx context.Context, folder files.ID, name string, kind files.Kind) error {
	if x.reserved(folder, name) {
		return syscall.EROFS
	}
	return x.Namespace.Remove(ctx, folder, name, kind)
}

// Rename implements files.Namespace.
func (x *extended) Rename(ctx context.Context, folder files.ID, name string, newFolder files.ID, newName string, mode files.RenameMode) error {
	if x.reserved(folder, name) || x.reserved(newFolder, newName) {
		return syscall.EROFS
	}
	return x.Namespace.Rename(ctx, folder, name, newFolder, newName, mode)
}

// Change implements files.Namespace.
func (x *extended) Change(ctx context.Context, id files.ID, c files.Changes) (files.Info, error) {
	if only(id) {
		return files.Info{}, syscall.EROFS
	}
	return x.Namespace.Change(ctx, id, c)
}

// Attributes implements files.Namespace.
func (x *extended) Attributes(ctx context.Context, id files.ID) (map[string][]byte, error) {
	if only(id) {
		return nil, nil
	}
	return x.Namespace.Attributes(ctx, id)
}

// SetAttribute implements files.Namespace.
func (x *extended) SetAttribute(ctx context.Context, id files.ID, name string, value []byte, mode files.AttributeMode) error {
	if only(id) {
		return syscall.EROFS
	}
	return x.Namespace.SetAttribute(ctx, id, name, value, mode)
}

// RemoveAttribute implements files.Namespace.
func (x *extended) RemoveAttribute(ctx context.Context, id files.ID, name string) error {
	if only(id) {
		return syscall.EROFS
	}
	return x.Namespace.RemoveAttribute(ctx, id, name)
}
