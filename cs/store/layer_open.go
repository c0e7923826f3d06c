package store

import (
	"sync"
	"sync/atomic"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// openFile is the state that a layer needs only while its file is open. A disk can have millions of
// layers, of which the cache keeps few open. A file is closed only when it is synced or abandoned,
// so nothing in here has to outlast it.
type openFile struct {
	syncing    sync.Mutex // held during each sync of the file
	guard      guard
	backlog    backlog
	bypass     bypassed
	overwrites overwrites
	deferred   deferredSums
	salvaged   atomic.Pointer[salvagedBlocks] // nil unless the replica has failed
	leftovers  atomic.Pointer[leftover]       // of a failed replica (failure_rewrite.go)
}

// attach gives the layer a file that was just opened, and has this header.
func (l *layer) attach(f disk.File, h chunk.Header) {
	o := new(openFile)
	o.guard.header.Store(&h)
	l.f = f
	l.opened.Store(o)
}

// open returns the state of the layer's file, which is empty if the file is closed. Two calls
// return the same state only if the replica's mu or a pin keeps the file open.
func (l *layer) open() *openFile {
	if o := l.opened.Load(); o != nil {
		return o
	}
	return new(openFile)
}

// close closes the file, if it is open. The caller holds the replica's mu exclusively.
func (l *layer) close() error {
	if l.f == nil {
		return nil
	}
	err := l.f.Close()
	l.f = nil
	l.opened.Swap(nil).salvaged.Store(nil)
	return err
}
