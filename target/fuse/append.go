package fuse

import (
	"errors"
	"slices"
	"sync"
	"time"

	"pstorage/blockstore/files"
)

// orderTimeout is how long an append waits for a part before it that may not exist.
const orderTimeout = time.Second

// errNoAppend means that a write belongs at its offset, although its descriptor has O_APPEND.
var errNoAppend = errors.New("the write is not an append")

// appendOrder puts the appends to one file into the order in which they were written.
//
// The kernel splits an asynchronous write into requests that are served concurrently. Their offsets
// give the order, but not the place: they count from the length that the kernel remembers, which
// another host may have changed. So appendOrder tracks that length, and lets the request go first
// that begins there. If it is wrong about the length, the request with the lowest offset goes first
// after orderTimeout. The kernel sends the parts of one write at a time.
//
// A write with RWF_NOAPPEND also arrives with O_APPEND. Only its offset gives it away, which is not
// a length that the kernel can hold. In doubt a write is appended, since that destroys nothing.
type appendOrder struct {
	mu      sync.Mutex
	length  int64         // of the file, according to the kernel
	lengths kernelLengths // all that it may be instead
	end     int64         // where the last append ended, if the kernel knew the true length then; else -1
	busy    bool          // an append is in progress
	waiting []int64       // offsets
	failure error         // of the last append, which the later parts of its write must not follow
	changed chan struct{} // closed when an append ends; nil: none waits
}

func newAppendOrder() *appendOrder { return &appendOrder{end: -1} }

// reported notes that the kernel is told the file's length. It ignores that during a write.
func (o *appendOrder) reported(length int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.lengths.add(length); !o.busy && len(o.waiting) == 0 {
		o.length = length
	}
}

// truncated notes that the kernel has set the file's length.
func (o *appendOrder) truncated(length int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.length, o.end, o.failure = length, -1, nil
	o.lengths.set(length)
}

// readShort notes that a read for the page cache has ended early, which can shorten the kernel's
// length.
func (o *appendOrder) readShort(end int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lengths.add(end)
}

// failed notes that a request has failed, after which the kernel counts any part of its write.
func (o *appendOrder) failed() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lengths.any = true
}

// reset notes that the file may no longer end where the last append ended.
func (o *appendOrder) reset() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.end, o.failure = -1, nil
}

// extended notes that the file was written or allocated up to an offset.
func (o *appendOrder) extended(end int64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.length = max(o.length, end); end > o.end {
		o.end = -1
	}
	o.lengths.raise(end)
	o.wake()
}

// do calls appendData when it is the turn of the request at offset. appendData returns where the
// data went. The error is errNoAppend if the request is no append.
func (o *appendOrder) do(offset, length int64, appendData func() (int64, error)) error {
	if err := o.await(offset); err != nil {
		return err
	}
	at, err := appendData()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.busy, o.failure, o.length, o.end = false, err, offset, -1
	if err == nil {
		o.length += length
		if o.lengths.raise(o.length); at == offset {
			o.end = o.length
		}
		if at == offset && o.lengths.unknown() {
			o.lengths.set(o.length)
		}
	}
	o.wake()
	return err
}

func (o *appendOrder) wake() {
	if o.changed != nil {
		close(o.changed)
		o.changed = nil
	}
}

func (o *appendOrder) await(offset int64) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.waiting = append(o.waiting, offset)
	defer func() {
		i := slices.Index(o.waiting, offset)
		o.waiting = slices.Delete(o.waiting, i, i+1)
	}()
	if o.lengths.allAbove(offset) {
		return errNoAppend
	}
	for overdue, mayAppend := false, false; ; overdue = o.wait() {
		mayAppend = mayAppend || o.lengths.includes(offset)
		switch {
		case o.busy:
		case offset == o.length || offset == o.end:
			o.busy = true
			return nil
		case o.failure != nil && offset > o.length:
			return o.failure
		case !overdue || offset != slices.Min(o.waiting):
		case mayAppend:
			o.busy = true
			return nil
		default:
			return errNoAppend
		}
	}
}

// wait releases mu until an append ends, or else for orderTimeout.
func (o *appendOrder) wait() (overdue bool) {
	if o.changed == nil {
		o.changed = make(chan struct{})
	}
	changed := o.changed
	o.mu.Unlock()
	defer o.mu.Lock()
	select {
	case <-changed:
		return false
	case <-time.After(orderTimeout):
		return true
	}
}

// appendInOrder appends the data of a request that the kernel has placed at offset.
func appendInOrder(c *call, f *openFile, offset int64, data []byte) error {
	return f.node.appends.do(offset, int64(len(data)), func() (int64, error) { return f.Append(c, data) })
}

// reportLength notes the length that a reply tells the kernel.
func (s *system) reportLength(info files.Info) {
	if info.Kind == files.Regular {
		s.node(info.ID).appends.reported(info.Size)
	}
}
