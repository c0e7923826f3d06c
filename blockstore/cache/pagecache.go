package cache

import (
	"errors"
	"os"
	"slices"
	"unsafe"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
)

// pager is a File that can read slots through the page cache.
type pager interface {
	// ReadResident fills p if all of it is in the page cache. It never waits for the SSD.
	ReadResident(p []byte, offset int64) bool
	// Prefetch starts to read a range into the page cache.
	Prefetch(offset int64, length int)
	// ReadPaged is ReadAt through the page cache.
	ReadPaged(p []byte, offset int64) (int, error)
}

// unpaged is the pager of a File that has no page cache.
type unpaged struct{ File }

// ReadResident implements pager.
func (unpaged) ReadResident([]byte, int64) bool { return false }

// Prefetch implements pager.
func (unpaged) Prefetch(int64, int) {}

// ReadPaged implements pager.
func (f unpaged) ReadPaged(p []byte, offset int64) (int, error) { return f.ReadAt(p, offset) }

func pagerOf(file File) pager {
	if p, ok := file.(pager); ok {
		return p
	}
	return unpaged{file}
}

// pagedFile adds a buffered descriptor to an osFile. Writes remain direct, and the kernel removes
// the pages that they overwrite from the page cache.
type pagedFile struct {
	osFile
	buffered *os.File
	fd       uintptr // of buffered
	mapping  []byte  // of the whole file, only for mincore(2); nil: the file cannot be mapped
}

// withPageCache returns the file unchanged if it cannot be opened a second time.
func withPageCache(f osFile) File {
	buffered, err := os.Open(f.Name())
	if err != nil {
		return f
	}
	first, err1 := f.Stat()
	second, err2 := buffered.Stat()
	p := &pagedFile{osFile: f, buffered: buffered, fd: buffered.Fd()}
	// Neighboring slots are unrelated, so readahead is disabled.
	if errors.Join(err1, err2, unix.Fadvise(int(p.fd), 0, 0, unix.FADV_RANDOM)) != nil || !os.SameFile(first, second) {
		_ = buffered.Close() // nothing was written
		return f
	}
	return p
}

// Truncate implements File. No read is in flight.
func (f *pagedFile) Truncate(size int64) error {
	if err := errors.Join(f.unmap(), f.osFile.Truncate(size)); err != nil {
		return err
	}
	f.mapping, _ = unix.Mmap(int(f.fd), 0, int(size), unix.PROT_NONE, unix.MAP_SHARED) // without it, all reads take the slow path
	return nil
}

func (f *pagedFile) unmap() (err error) {
	if f.mapping != nil {
		err, f.mapping = unix.Munmap(f.mapping), nil
	}
	return err
}

// ReadResident implements pager. RWF_NOWAIT alone is not enough. It submits reads of missing pages,
// and that blocks when the queue of a hung SSD is full.
func (f *pagedFile) ReadResident(p []byte, offset int64) bool {
	if !f.resident(offset, int64(len(p))) {
		return false
	}
	vector := unix.Iovec{Base: &p[0]}
	vector.SetLen(len(p))
	n, _, errno := unix.Syscall6(unix.SYS_PREADV2, f.fd, uintptr(unsafe.Pointer(&vector)), 1, uintptr(offset), uintptr(offset>>32), unix.RWF_NOWAIT)
	return errno == 0 && int(n) == len(p)
}

// resident reports whether a range of at most maxTransfer bytes is in the page cache.
func (f *pagedFile) resident(offset, length int64) bool {
	if offset+length > int64(len(f.mapping)) {
		return false
	}
	size := int64(os.Getpagesize())
	first, end := offset/size, (offset+length+size-1)/size
	var pages [maxTransfer / block.Size]byte
	_, _, errno := unix.RawSyscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&f.mapping[first*size])), uintptr((end-first)*size), uintptr(unsafe.Pointer(&pages)))
	return errno == 0 && !slices.ContainsFunc(pages[:end-first], func(state byte) bool { return state&1 == 0 })
}

// Prefetch implements pager.
func (f *pagedFile) Prefetch(offset int64, length int) {
	_ = unix.Fadvise(int(f.fd), offset, int64(length), unix.FADV_WILLNEED) // the read that follows reports errors
}

// ReadPaged implements pager.
func (f *pagedFile) ReadPaged(p []byte, offset int64) (int, error) {
	return f.buffered.ReadAt(p, offset)
}

// Close implements File. No read is in flight.
func (f *pagedFile) Close() error {
	return errors.Join(f.unmap(), f.buffered.Close(), f.osFile.Close())
}
