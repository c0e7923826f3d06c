package disk

import (
	"math/bits"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// MinDirect and maxDirect bound the length of a direct write. Smaller writes are faster in the
	// page cache.
	MinDirect = 128 << 10
	maxDirect = 1 << 20
	// slowDirect is the service time from which a direct write counts as slow. A rotating disk needs
	// that long to seek.
	slowDirect = 4 * time.Millisecond
	// slowEnough is by how much the time in slow writes must exceed the time in fast ones to suspend
	// direct writes. One write counts for at most a fifth of that, because any disk pauses at times.
	slowEnough = 80 * time.Millisecond
	// directPause is for how long they are suspended.
	directPause = 10 * time.Second
)

// directWrites decides whether large writes to one file system bypass the page cache. Allocating,
// filling and writing back cache pages takes most of the CPU time of a streaming write, and evicts
// data that are still needed. On a slow disk, however, the cache merges and reorders writes that
// would otherwise wait one by one.
type directWrites struct {
	resume atomic.Pointer[time.Time] // nil: never suspended

	mu    sync.Mutex
	ended time.Time // when the last write ended
	slow  time.Duration
}

var directByFileSystem sync.Map // unix.Fsid to *directWrites

// directWritesOf returns nil for file systems other than ext4 and XFS. On these two, a direct write
// excludes cached writes to the file, and invalidates the cache of its range when it has ended.
func directWritesOf(fs *unix.Statfs_t) *directWrites {
	if !inPlace(fs) || hasty(fs) {
		return nil
	}
	d, ok := directByFileSystem.Load(fs.Fsid)
	if !ok {
		d, _ = directByFileSystem.LoadOrStore(fs.Fsid, new(directWrites))
	}
	return d.(*directWrites)
}

func (d *directWrites) wanted(now time.Time) bool {
	resume := d.resume.Load()
	return resume == nil || !now.Before(*resume)
}

// took records a write that has just ended. Its time behind other writes does not count. After a
// pause, one more slow write is enough for the next pause.
func (d *directWrites) took(begin, now time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	service := min(now.Sub(begin), now.Sub(d.ended), slowEnough/5)
	if d.ended = now; service < slowDirect {
		d.slow = max(0, d.slow-service)
	} else if d.slow = min(d.slow+service, slowEnough); d.slow == slowEnough {
		d.suspend(now)
	}
}

func (d *directWrites) suspend(now time.Time) {
	resume := now.Add(directPause)
	d.resume.Store(&resume)
}

// alignedBuffers has *[]byte for direct I/O: of MinDirect bytes in the first pool, and twice as
// many in each next one.
var alignedBuffers [4]sync.Pool

func (f *osFile) WriteDirect(bufs [][]byte, off int64) (bool, error) {
	length := 0
	for _, p := range bufs {
		length += len(p)
	}
	if length < MinDirect || !f.mayWriteDirect(off, length) || !f.uncached(off, length) {
		return false, nil
	}
	fd, ok := f.reopen(0) // for each write, so that a chunk file needs one descriptor
	if !ok {
		return false, nil
	}
	defer unix.Close(fd)
	return f.writeDirect(fd, bufs, off, length)
}

func (f *osFile) WriteDurable(p []byte, off int64) (bool, error) {
	if !f.mayWriteDirect(off, len(p)) {
		return false, nil
	}
	if f.durable == 0 {
		fd, ok := f.reopen(unix.O_DSYNC)
		if !ok {
			return false, nil
		}
		f.durable = fd
	}
	done, err := f.writeDirect(f.durable, [][]byte{p}, off, len(p))
	if err == ErrIncomplete {
		return false, nil
	}
	return done, err
}

// reopen opens the file again, for direct writes.
func (f *osFile) reopen(flags int) (fd int, ok bool) {
	fd, err := unix.Open("/proc/self/fd/"+strconv.Itoa(f.fd), flags|unix.O_WRONLY|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		f.direct.suspend(time.Now())
	}
	return fd, err == nil
}

func (f *osFile) writeDirect(fd int, bufs [][]byte, off int64, length int) (bool, error) {
	if slices.ContainsFunc(bufs, unaligned) {
		class := bits.Len(uint(length-1) / MinDirect)
		buffer, ok := alignedBuffers[class].Get().(*[]byte)
		if !ok {
			buffer = new(Buffer(MinDirect << class))
		}
		defer alignedBuffers[class].Put(buffer)
		data := (*buffer)[:0]
		for _, p := range bufs {
			data = append(data, p...)
		}
		bufs = [][]byte{data}
	}
	begin := time.Now()
	n, err := unix.Pwritev(fd, bufs, off)
	f.direct.took(begin, time.Now())
	switch err {
	case nil, unix.EINTR, unix.ENOSPC, unix.EDQUOT, unix.ENOMEM:
		if n != length {
			return false, ErrIncomplete
		}
		return true, nil
	case unix.EINVAL: // the device needs a larger alignment
		f.direct.suspend(time.Now())
		return false, nil
	}
	return false, pathError("write", f.name, err)
}

// unaligned reports whether a buffer has to be copied for direct I/O.
func unaligned(p []byte) bool {
	return (uintptr(unsafe.Pointer(unsafe.SliceData(p)))|uintptr(len(p)))%RawUnit != 0
}

func (f *osFile) mayWriteDirect(off int64, length int) bool {
	if f.direct == nil || length == 0 || length > maxDirect || (off|int64(length))%RawUnit != 0 {
		return false
	}
	return f.direct.wanted(time.Now())
}

// uncached reports whether less than half of a range is in the page cache, and none of it waits to
// be written. It returns false before Linux 6.5, which cannot tell.
func (f *osFile) uncached(off int64, length int) bool {
	var stat unix.Cachestat_t
	err := unix.Cachestat(uint(f.fd), &unix.CachestatRange{Off: uint64(off), Len: uint64(length)}, &stat, 0)
	return err == nil && unix.Getpagesize() == page && stat.Dirty+stat.Writeback == 0 && stat.Cache < uint64(length/page/2)
}
