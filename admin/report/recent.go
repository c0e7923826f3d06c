package report

import (
	"bytes"
	"slices"
	"sync"
)

// recentSize is how much of a log is kept, at least, if there is as much.
const recentSize = 512 << 10

// Recent keeps the end of what is written to it, in whole lines. The zero value is ready.
type Recent struct {
	mu        sync.Mutex
	old, last []byte // old is dropped when last is full
}

// Write implements io.Writer.
func (r *Recent) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.last)+len(p) > recentSize {
		r.old, r.last = r.last, r.old[:0]
	}
	r.last = append(r.last, p[max(0, len(p)-recentSize):]...)
	return len(p), nil
}

// Lines returns what is kept, from the beginning of a line on.
func (r *Recent) Lines() []byte {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := slices.Concat(r.old, r.last)
	if len(r.old) == 0 {
		return all
	}
	_, all, _ = bytes.Cut(all, []byte("\n"))
	return all
}
