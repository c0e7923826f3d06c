package scsi

import (
	"sync/atomic"

	"pstorage/internal/retry"
)

// writeCount counts the commands that may write to an LU's device, so that SANITIZE can wait until
// there are none. A command that writes counts itself first and then looks for the flag sanitizing.
// SANITIZE sets the flag first and then looks at the count. So one of the two sees the other.
type writeCount struct {
	n       atomic.Int64
	drained chan struct{} // wakes SANITIZE to look at the count again
}

// beginWriting counts the task as a writer of u, and of no other LU any more. While SANITIZE runs
// it fails the task.
func (t *Task) beginWriting(u *LU) bool {
	if t.writing == u {
		return true
	}
	t.endWriting()
	u.writeCount.n.Add(1)
	t.writing = u
	if !u.has(sanitizing) {
		return true
	}
	t.endWriting()
	t.Status, t.sense, t.InLen = CheckCondition, u.sanitizingSense(), 0
	return false
}

// endWriting removes the task from the count. The task has no request at the device.
func (t *Task) endWriting() {
	u := t.writing
	if u == nil {
		return
	}
	t.writing = nil
	if u.writeCount.n.Add(-1) == 0 && u.has(sanitizing) {
		retry.Wake(u.writeCount.drained)
	}
}

// drain returns when no command writes. The flag sanitizing keeps others from beginning.
func (w *writeCount) drain() {
	for w.n.Load() != 0 {
		<-w.drained
	}
}
