package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sort"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/internal/opendir"
	"pstorage/internal/smallfile"
)

const (
	fileMode = 0o600
	dirMode  = 0o700
	// bootFile has a random number that Linux chooses at each boot.
	bootFile = "/proc/sys/kernel/random/boot_id"
	// statBlock is the unit of st_blocks on every file system.
	statBlock = 512
)

// OS is the operating system's file system.
type OS struct {
	// Dir, if set, serves the names at and below its path, even after it was unmounted.
	Dir *opendir.Dir
}

// resolve returns the path at which a name is found.
func (o OS) resolve(name string) string {
	if o.Dir == nil {
		return name
	}
	return o.Dir.Resolve(name)
}

// explain is mapError for an error about a resolved path.
func (o OS) explain(err error) error {
	if o.Dir != nil {
		err = o.Dir.Explain(err)
	}
	return mapError(err)
}

var _ FS = OS{}

// Create implements FS.
func (o OS) Create(name string) (File, error) {
	return o.open(name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL)
}

// Open implements FS.
func (o OS) Open(name string) (File, error) { return o.open(name, unix.O_RDWR) }

func (o OS) open(name string, flags int) (File, error) {
	path := o.resolve(name)
	for {
		fd, err := unix.Open(path, flags|unix.O_CLOEXEC|unix.O_NOATIME, fileMode)
		if err == unix.EPERM && flags&unix.O_CREAT == 0 { // only the owner of a file may use O_NOATIME
			fd, err = unix.Open(path, flags|unix.O_CLOEXEC, fileMode)
		}
		switch err {
		case nil:
			return newOSFile(fd, name), nil
		case unix.EINTR:
		default:
			return nil, pathError("open", name, err)
		}
	}
}

func newOSFile(fd int, name string) *osFile {
	var fs unix.Statfs_t
	if unix.Fstatfs(fd, &fs) != nil {
		return &osFile{fd: fd, name: name, blocky: true}
	}
	return &osFile{fd: fd, name: name, blocky: fs.Type == unix.EXT4_SUPER_MAGIC, hasty: hasty(&fs), direct: directWritesOf(&fs)}
}

// OverwritesInPlace reports whether a directory is on a disk where overwriting a file needs no new
// space: on ext4 or XFS.
func OverwritesInPlace(dir string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(dir, &fs) == nil && inPlace(&fs)
}

func inPlace(fs *unix.Statfs_t) bool {
	return fs.Type == unix.EXT4_SUPER_MAGIC || fs.Type == unix.XFS_SUPER_MAGIC
}

// Rename implements FS.
func (o OS) Rename(from, to string) error {
	return o.explain(os.Rename(o.resolve(from), o.resolve(to)))
}

// Remove implements FS.
func (o OS) Remove(name string) error { return o.explain(os.Remove(o.resolve(name))) }

// MkdirAll implements FS.
func (o OS) MkdirAll(name string) error { return o.explain(os.MkdirAll(o.resolve(name), dirMode)) }

// List implements FS.
func (o OS) List(name string) ([]string, error) {
	entries, err := os.ReadDir(o.resolve(name))
	if err != nil {
		return nil, o.explain(err)
	}
	names := make([]string, 0, len(entries))
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name()+"/")
		} else {
			names = append(names, e.Name())
		}
	}
	sort.Strings(names)
	return names, nil
}

// SyncDir implements FS.
func (o OS) SyncDir(name string) error { return o.explain(smallfile.SyncDir(o.resolve(name))) }

// Allocated implements FS.
func (o OS) Allocated(name string) (int64, error) {
	var st unix.Stat_t
	if err := unix.Stat(o.resolve(name), &st); err != nil {
		return 0, pathError("stat", name, err)
	}
	return st.Blocks * statBlock, nil
}

// Space implements FS.
func (o OS) Space(name string) (total, free uint64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(o.resolve(name), &st); err != nil {
		return 0, 0, pathError("statfs", name, err)
	}
	unit := uint64(st.Bsize)
	return st.Blocks * unit, st.Bavail * unit, nil
}

// minInodes covers the files and directories of a new replica.
const minInodes = 8

// OutOfInodes implements FS. A file system without a limit, such as Btrfs, reports a total of 0.
func (o OS) OutOfInodes(dir string) bool {
	var st unix.Statfs_t
	return unix.Statfs(o.resolve(dir), &st) == nil && st.Files > 0 && st.Ffree < minInodes
}

// Boot implements FS.
func (OS) Boot() (string, error) {
	b, err := os.ReadFile(filepath.Clean(bootFile))
	if err != nil {
		return "", mapError(err)
	}
	return strings.TrimSpace(string(b)), nil
}

func pathError(op, name string, err error) error {
	return mapError(&os.PathError{Op: op, Path: name, Err: err})
}

// mapError wraps an error of the operating system in one of this package.
func mapError(err error) error {
	switch {
	case err == nil, err == io.EOF:
		return err
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		return fmt.Errorf("%w: %w", ErrNoSpace, err)
	case errors.Is(err, os.ErrNotExist), errors.Is(err, os.ErrExist):
		return err
	}
	return fmt.Errorf("%w: %w", ErrIO, err)
}
