// Package files shows the cluster's namespace as files and folders with POSIX semantics. A file is
// the same thing as a volume: what is written here is seen over NBD and iSCSI, and the other way
// round.
//
// Namespace and File are what a file system for users is built on. All methods may be called from
// any goroutine. They return errors that Errno turns into a number for system calls.
package files

import (
	"context"
	"time"
)

// ID is the number of a file, a folder or a symbolic link. It stays the same when that is renamed,
// and is never given again.
type ID uint64

// Root is the number of "/".
const Root ID = 1

// Limits.
const (
	// MaxSmall is the longest content of a small file, in bytes. It is kept with the metadata, without
	// a lease or chunks. A file that grows beyond becomes a volume.
	MaxSmall = 64 << 10
	// MaxTarget is the longest target of a symbolic link, in bytes.
	MaxTarget = 4095
	// MaxAttributes is the most bytes that the extended attributes of one file take, names and values
	// together.
	MaxAttributes = 4096
	// MaxPage is the most entries that one List returns.
	MaxPage = 1000
)

// Kind tells files, folders and symbolic links apart.
type Kind uint8

// The kinds.
const (
	Regular Kind = iota
	Folder
	Symlink
)

// Info describes a file, a folder or a symbolic link.
type Info struct {
	ID       ID
	Kind     Kind
	Mode     uint32 // permissions, setuid, setgid and sticky bit: 0 to 07777
	UID, GID uint32
	Size     int64  // bytes; of a symbolic link, the length of its target
	Space    int64  // bytes that are allocated for it, each counted once
	Links    uint32 // 0: it has no name any more, and goes with its last user
	Accessed time.Time
	Modified time.Time
	Changed  time.Time
}

// Entry is an entry of a folder.
type Entry struct {
	Name string
	Info
}

// New describes what Create makes.
type New struct {
	Kind     Kind
	Mode     uint32
	UID, GID uint32
	Target   string // of a symbolic link
	// Writing says that the caller opens the file for writing next. It keeps other writers out from
	// the start.
	Writing bool
}

// Changes has the attributes that Change sets. Those that are nil stay.
type Changes struct {
	Mode, UID, GID     *uint32
	Accessed, Modified *time.Time
}

// RenameMode says what Rename does if the new name exists.
type RenameMode uint8

// What Rename does.
const (
	Replace   RenameMode = iota // the new name's file goes; the name is always one of the two files
	NoReplace                   // EEXIST
	Exchange                    // the two files swap their names
)

// AttributeMode says what SetAttribute does if the attribute exists, or does not.
type AttributeMode uint8

// What SetAttribute does.
const (
	CreateOrReplace AttributeMode = iota
	CreateOnly                    // EEXIST if it exists
	ReplaceOnly                   // ENODATA if it does not
)

// Space is the cluster's room for data, each byte counted once.
type Space struct {
	Total, Free int64
	Files       uint64
}

// Namespace is the tree of files and folders.
type Namespace interface {
	Lookup(ctx context.Context, folder ID, name string) (Info, error)
	Stat(ctx context.Context, id ID) (Info, error)
	// List returns up to limit entries of a folder, sorted by name, that come after a name; "": from
	// the beginning. Fewer than limit are the last ones. "." and ".." are not among them.
	List(ctx context.Context, folder ID, after string, limit int) ([]Entry, error)
	// Parent returns the folder that a folder is in; of Root, Root.
	Parent(ctx context.Context, folder ID) (ID, error)

	Create(ctx context.Context, folder ID, name string, n New) (Info, error)
	// Remove removes a name: of an empty folder if kind is Folder, else of anything but a folder. A
	// file that is open here can be used until its last File is closed. A file that another client
	// has open stays (EBUSY), unless it is small and open for reading: its readers keep the content.
	// The snapshots of a file outlive it, or go to the trash with it.
	Remove(ctx context.Context, folder ID, name string, kind Kind) error
	// Rename replaces a file as Remove would, but not one that has snapshots: EBUSY.
	Rename(ctx context.Context, folder ID, name string, newFolder ID, newName string, mode RenameMode) error
	Change(ctx context.Context, id ID, c Changes) (Info, error)
	Readlink(ctx context.Context, id ID) (string, error)

	// Attributes returns all extended attributes.
	Attributes(ctx context.Context, id ID) (map[string][]byte, error)
	SetAttribute(ctx context.Context, id ID, name string, value []byte, mode AttributeMode) error
	RemoveAttribute(ctx context.Context, id ID, name string) error

	Space(ctx context.Context) (Space, error)
	// Open opens a file for reading and writing; permissions are the caller's to check. It takes no
	// lease yet.
	Open(ctx context.Context, id ID) (File, error)
}

// ReadOpener is a Namespace to which it matters whether a file is open for writing.
type ReadOpener interface {
	// OpenForReading is Open for a caller who will not change the file. When the last File that was
	// open for writing is closed, those that are left give the lease to a client that asks for it.
	OpenForReading(ctx context.Context, id ID) (File, error)
}

// SnapshotKeeper is a Namespace for a caller whose files are parts of one object, such as a ploop
// disk. A snapshot of that object has to stay complete, and must not keep it from changing.
type SnapshotKeeper interface {
	// Retire removes a regular file. Its snapshots stay available under its name, even if it goes to
	// the trash. They may be protected or have clones.
	Retire(ctx context.Context, directory ID, name string) error
	// Supersede renames a file, and retires the one that has the new name in the same step.
	Supersede(ctx context.Context, directory ID, name string, newDirectory ID, newName string) error
}

// Location is where a file, a directory or a symbolic link is now.
type Location struct {
	Parent ID
	Name   string
	Path   string // from Root, with a leading slash
	Target string // of a symbolic link
}

// Locator is a Namespace in which other clients rename files.
type Locator interface {
	// Locate returns the current name of a file, a directory or a symbolic link.
	Locate(ctx context.Context, id ID) (Location, error)
}

// SpaceWaiter is a Namespace whose writes can wait for space in a full cluster.
type SpaceWaiter interface {
	// WaitsForSpace reports whether a write to the file waits for space.
	WaitsForSpace(id ID) bool
	// StopWaitingForSpace makes the writes that are in progress fail with ENOSPC instead of waiting.
	StopWaitingForSpace(id ID)
}

// Versioned is a File whose content other clients can change while it is open.
type Versioned interface {
	// Version returns a number that changes when another client may have changed the content.
	Version(ctx context.Context) (uint64, error)
}

// File is an open file. Several may be open of the same file, and see the same content at once.
//
// The first access to data takes the lease, which is kept for some seconds after the last Close. If
// another client has the lease, writes fail with EBUSY. Reads then return the data as the chunk
// servers have them: never older than what that client had flushed when the read began.
//
// A small file has no lease, but its first write keeps other writers out in the same way.
//
// If the lease was lost while the file was open for writing, and the file is not as this client has
// left it, everything fails with ESTALE until all Files that are open for writing are closed.
type File interface {
	// Info is as Namespace.Stat, with what was written here and is not committed yet.
	Info(ctx context.Context) (Info, error)
	// ReadAt reads up to len(p) bytes. Fewer, without an error, mean that the file ends there.
	ReadAt(ctx context.Context, p []byte, offset int64) (int, error)
	// WriteAt writes all of p. Writing nothing makes this client the file's only writer. What lies
	// between the former end and offset reads as zeros.
	WriteAt(ctx context.Context, p []byte, offset int64) error
	// Append writes all of p at the end of the file, and returns the offset at which it begins.
	Append(ctx context.Context, p []byte) (int64, error)
	// Truncate sets the length. What is added reads as zeros.
	Truncate(ctx context.Context, size int64) error
	// Allocate makes sure that the file has at least this length, unless keep is set. It reserves no
	// space, since the cluster is thin.
	Allocate(ctx context.Context, offset, length int64, keep bool) error
	// Punch makes a range read as zeros, and frees its space. The length of the file stays.
	Punch(ctx context.Context, offset, length int64) error
	// Seek returns where the next data, or the next hole, begins at or after offset. The end of the
	// file counts as a hole. ENXIO: there is none, or offset is not before the end.
	Seek(ctx context.Context, offset int64, data bool) (int64, error)
	// Sync returns when everything that was written before is durable, the length too. If writes were
	// lost, the next Sync of every File that was open fails.
	Sync(ctx context.Context) error
	// Commit returns when others see everything that was written before, the length too. It need not
	// be durable. It reports lost writes until a Sync of this File has reported them.
	Commit(ctx context.Context) error
	// Close commits, and ends the use of the file.
	Close() error
}
