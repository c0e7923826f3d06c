// Package disk is the file system interface of the chunk store, and its implementation by the
// operating system. Package disktest has one in memory.
//
// # DESIGN
//
// Invariant: data covered by Sync (of a file) or SyncDir (of a folder) survive everything but the
// loss of the disk. Nothing else is sure to survive a crash of the operating system. A write that
// has returned survives the end of the process. If the process is killed during a write, each
// aligned word of four bytes is old or new.
//
// Many goroutines may use a file at once, each by offset; a file has no position. A closed file
// must not be used.
package disk

import (
	"errors"
	"unsafe"
)

// FS is a file system. Names are slash-separated paths.
type FS interface {
	// Create makes a file that must not exist, and opens it.
	Create(name string) (File, error)
	// Open opens a file for reading and writing.
	Open(name string) (File, error)
	// OpenRaw opens a file for reading from the disk itself, rather than from the operating system's
	// cache.
	OpenRaw(name string) (Raw, error)
	// Rename renames a file, and replaces the one that has the new name. It is durable once both
	// folders are synced.
	Rename(from, to string) error
	// Remove deletes a file or an empty folder.
	Remove(name string) error
	// MkdirAll makes a folder and the missing ones above it.
	MkdirAll(name string) error
	// List returns the names in a folder, sorted; those of folders end in a slash.
	List(name string) ([]string, error)
	// SyncDir makes the entries of a folder durable.
	SyncDir(name string) error
	// Allocated returns how many bytes a file takes on the disk.
	Allocated(name string) (int64, error)
	// Space returns the size of the file system that holds the folder, and how much of it this process
	// may still use.
	Space(name string) (total, free uint64, err error)
	// OutOfInodes reports whether the file system that holds a directory has too few free inodes
	// for a new replica.
	OutOfInodes(dir string) bool
	// CheckHoles returns ErrHoles if File.Hole does not keep its promise for files in a folder.
	CheckHoles(dir string) error
	// Boot identifies the running operating system. It changes with each boot of the machine.
	Boot() (string, error)
	// Mount identifies the mounted file system of a directory within one boot. It changes when the
	// file system is unmounted and mounted again. It is empty if that cannot be detected.
	Mount(dir string) string
}

// File is an open file. All methods but Close may be called concurrently.
type File interface {
	// ReadAt fills p. If the range goes beyond the end of the file, the error is io.EOF.
	ReadAt(p []byte, off int64) (int, error)
	// ReadNow fills p if the data can be read without waiting for the disk. In all other cases,
	// including errors and the end of the file, it returns ErrWouldBlock and leaves p in any state;
	// ReadAt then returns the reason.
	ReadNow(p []byte, off int64) (int, error)
	// WriteAt stores p. If it writes fewer than len(p) bytes, it returns an error.
	WriteAt(p []byte, off int64) (int, error)
	// WritevAt writes several buffers one behind the other, with fewer system calls.
	WritevAt(bufs [][]byte, off int64) (int, error)
	// WriteDirect is WritevAt past the page cache, for large writes. It is only done where it is
	// faster: if the range is not cached and the disk is fast. If done is false without an error, the
	// caller must write all of the range in the usual way. After ErrIncomplete too, but an unknown
	// part of the range has been written then. The data are durable only after Sync.
	WriteDirect(bufs [][]byte, off int64) (done bool, err error)
	// WriteDurable writes whole pages past the page cache, and makes them durable, but no other writes
	// to the file. On disks with FUA, that needs no flush of the disk's cache. It is only done if the
	// disk is fast; done is as for WriteDirect, also in place of ErrIncomplete.
	// One goroutine at a time may call it.
	WriteDurable(p []byte, off int64) (done bool, err error)
	// WriteBack starts writing a range to the disk without waiting for it, so that a later Sync has
	// less to do. It is a hint.
	WriteBack(off, length int64)
	// AwaitWriteBack is WriteBack, but waits for the disk. The data is durable only after Sync. An
	// error counts as a failed Sync, because no later Sync reports it.
	AwaitWriteBack(off, length int64) error
	// Punch frees the range's space; it then reads as zeros. On a file system that cannot do that, it
	// changes nothing and returns no error.
	Punch(off, length int64) error
	// Hole tells whether nothing was written to the range since it was punched, or since the file was
	// created: the range has no place on the disk, or one that is marked as not written, and no data
	// in the page cache. The file system marks a written hole as such only when the data are on the
	// disk. So after a power cut, a page is still a hole or was written as a whole; where the file
	// system has smaller blocks, a part of it may be a hole. If the file system cannot tell, Hole
	// returns false, and FS.CheckHoles returns an error.
	Hole(off, length int64) (bool, error)
	// Unwritten is Hole for a range that may have been read. Reading a place that is marked as not
	// written puts zeros into the page cache, which Hole takes for data. Unwritten is slow, because
	// it waits for the file's writes.
	Unwritten(off, length int64) (bool, error)
	// Truncate sets the size.
	Truncate(size int64) error
	// Size returns the size.
	Size() (int64, error)
	// Sync makes data and size durable.
	Sync() error
	Close() error
}

// Raw is a file opened for reading from the disk itself. A read returns everything that was written
// to the file before it.
type Raw interface {
	// ReadAt is like File.ReadAt, but p must be a Buffer or a part of one, and offset and length
	// multiples of RawUnit.
	ReadAt(p []byte, off int64) (int, error)
	Size() (int64, error)
	Close() error
}

// StateDB is the database for the small durable state of a store: a map of keys to values, which
// transactions change.
type StateDB interface {
	// Load calls visit for every entry, in the order of the keys. The slices are valid only during the
	// call.
	Load(visit func(key, value []byte) error) error
	// Commit makes all changes, in order and durably, or none. After an error, either is possible.
	Commit(changes []Change) error
	Close() error
}

// Change sets a key, or removes it when Value is nil.
type Change struct{ Key, Value []byte }

// StateFS is an FS that also holds the databases in its directories, so that they crash with it.
// On any other FS, a store uses a bbolt file.
type StateFS interface {
	// OpenState opens a database or, with create, one that does not exist yet.
	OpenState(name string, create bool) (StateDB, error)
	// ReplaceState replaces the content of a database that is not open.
	ReplaceState(name string, entries []Change) error
}

// RawUnit is the alignment of raw reads: of their offsets and lengths, and of places in a Buffer.
const RawUnit = 4096

// Buffer returns aligned memory for raw reads.
func Buffer(n int) []byte {
	p := make([]byte, n+RawUnit)
	skip := -int(uintptr(unsafe.Pointer(unsafe.SliceData(p)))) & (RawUnit - 1)
	return p[skip : skip+n : skip+n]
}

// Errors of every implementation, besides those of package io/fs (ErrExist, ErrNotExist).
var (
	ErrWouldBlock = errors.New("operation would block on disk I/O")
	ErrNoSpace    = errors.New("no space left on the disk")
	ErrIO         = errors.New("input/output error")
	// ErrIncomplete means that a direct write has ended early, usually for lack of space.
	ErrIncomplete = errors.New("the direct write is incomplete")
	// ErrDead means that the process or machine that used a simulated disk has crashed.
	ErrDead = errors.New("the process using the disk has terminated")
)
