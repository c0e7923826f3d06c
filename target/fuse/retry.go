package fuse

import (
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

// retries makes the kernel's second attempt to resolve a path succeed.
//
// After ESTALE the kernel tries only once more, and the file may be replaced again between that
// lookup and the open. So the lookup of a thread that was told ESTALE opens the file at once, and
// keeps it for that thread.
type retries struct {
	mu       sync.Mutex
	byThread map[uint32]*retry
}

type retry struct {
	id   files.ID
	file files.File // nil: the lookup has not come yet
}

// begin notes that a thread is told ESTALE. The note and its file last for validity.
func (r *retries) begin(thread uint32) {
	t := &retry{}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byThread == nil {
		r.byThread = map[uint32]*retry{}
	}
	r.byThread[thread] = t
	time.AfterFunc(validity, func() {
		r.mu.Lock()
		if r.byThread[thread] == t {
			delete(r.byThread, thread)
		}
		file := t.file
		t.file = nil
		r.mu.Unlock()
		if file != nil {
			_ = file.Close() // it was only open for reading
		}
	})
}

// awaitsLookup reports whether a thread is in its second attempt, and has no file yet.
func (r *retries) awaitsLookup(thread uint32) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.byThread[thread]
	return t != nil && t.id == 0
}

// keep stores a file for a thread. It returns false if the attempt is over.
func (r *retries) keep(thread uint32, id files.ID, file files.File) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := r.byThread[thread]
	if t == nil || t.id != 0 {
		return false
	}
	t.id, t.file = id, file
	return true
}

// take hands the file over that is kept for a thread, or returns nil.
func (r *retries) take(thread uint32, id files.ID) (file files.File) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if t := r.byThread[thread]; t != nil && t.id == id {
		file, t.file = t.file, nil
	}
	return file
}

// pathStatus is nodeStatus for a request after which the kernel may resolve a path again.
func (s *system) pathStatus(c *call, err error) fuse.Status {
	if files.Errno(err) == unix.ENOENT {
		s.retries.begin(c.process)
	}
	return s.nodeStatus(err)
}

// lookup finds a name. In a second attempt it also keeps a regular file open.
func (s *system) lookup(c *call, directory files.ID, name string) (info files.Info, err error) {
	const attempts = 10
	for range attempts {
		info, err = s.names.Lookup(c, directory, name)
		regular := err == nil && info.Kind == files.Regular && !only(info.ID)
		if !regular || !s.retries.awaitsLookup(c.process) {
			break
		}
		file, err := s.names.OpenForReading(c, info.ID)
		if err == nil && !s.retries.keep(c.process, info.ID, file) {
			_ = file.Close() // it was only open for reading
		}
		if files.Errno(err) != unix.ENOENT {
			break
		}
	}
	return info, err
}
