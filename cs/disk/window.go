package disk

import (
	"runtime/debug"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// window is a mapped range of a file. A small write into it is a copy instead of a system call,
// which costs as much for a few bytes as for a page. The copied data are in the page cache, as
// after pwrite: they survive the process, and Sync makes them durable.
//
// While files are being synced, the kernel write-protects each page that it writes back, and the
// next copy into that page has to wait for a page fault. On a virtual machine that may take a
// hundred milliseconds and more, and it holds up the thread and all goroutines that are to run on
// it. So writes are system calls while any file is being synced, and after a sync until the page
// has had some writes.
type window struct {
	off    int64
	mem    []byte          // nil: none
	writes []atomic.Uint32 // writes to each page since the last sync, up to enoughWrites; not exact
}

// enoughWrites is how many writes a page needs after a sync before writes go by the window. Then
// more of them are likely, and the syncs of other processes, which protect no page here but slow
// down page faults, are likely to be over.
const enoughWrites = 32

// syncing counts the files that are being synced.
var syncing atomic.Int32

// Window announces many small writes to a range, both ends of which are multiples of the page size.
// It is a hint: if the range cannot be mapped, writes go on as before. Nothing else may use the
// file during the call.
func (f *osFile) Window(off, length int64) {
	if f.window.mem != nil || off%int64(unix.Getpagesize()) != 0 || length <= 0 {
		return
	}
	f.reserve(off, length)
	mem, err := unix.Mmap(f.fd, off, int(length), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return
	}
	_ = unix.Madvise(mem, unix.MADV_RANDOM) // otherwise a page fault reads far beyond the window
	f.window = window{off: off, mem: mem, writes: make([]atomic.Uint32, len(mem)/unix.Getpagesize())}
}

// end returns the offset behind the window; 0: there is none.
func (w *window) end() int64 { return w.off + int64(len(w.mem)) }

// warm tells whether a page has had enough writes since the last sync to be writable without a page
// fault. It counts this one.
func (w *window) warm(at int64) bool {
	if syncing.Load() > 0 {
		return false
	}
	writes := &w.writes[int(at)/unix.Getpagesize()]
	n := writes.Load()
	if n < enoughWrites {
		writes.Store(n + 1)
	}
	return n == enoughWrites
}

// cool resets the counts when the kernel may have write-protected the pages.
func (w *window) cool() {
	for i := range w.writes {
		w.writes[i].Store(0)
	}
}

// write copies p into the window. It returns false if p is not completely within the window, or if
// the file system refuses the page with SIGBUS (no space, or an I/O error). The caller then repeats
// the write with pwrite, which also returns the reason.
func (w *window) write(p []byte, off int64) (done bool) {
	at := off - w.off
	if len(p) == 0 || at < 0 || at+int64(len(p)) > int64(len(w.mem)) || !w.warm(at) {
		return false
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil {
			done = false
		}
	}()
	copy(w.mem[at:], p)
	return true
}

func (w *window) close() error {
	if w.mem == nil {
		return nil
	}
	mem := w.mem
	w.mem = nil
	return unix.Munmap(mem)
}
