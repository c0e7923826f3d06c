package iscsi

import (
	"slices"

	"pstorage/target/internal/netio"
	"pstorage/target/scsi"
)

// allocateBuffer gives a task its buffer, or queues the task until there is memory. early says that
// data-out is already on its way and needs a place. A small command then gets its memory in any
// case, since the CmdSN window limits their number. A large one gets a buffer for its first burst
// or, if too many wait already, TASK SET FULL.
func (s *session) allocateBuffer(t *task, early bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.waiting) == 0 && s.reserve(t) == granted {
		return
	}
	if early && t.BufLen <= ourFirstBurst {
		s.force(t)
		return
	}
	if early { // not charged as held: a task that waits must not use up the guaranteed memory
		if !s.chargeOverflow(ourFirstBurst) {
			t.Refuse(scsi.TaskSetFull)
			return
		}
		t.firstBurst = netio.NewBuffer(ourFirstBurst)
	}
	t.want = true
	s.waiting = append(s.waiting, t)
	if len(s.waiting) > 1 && len(s.paths) > 1 { // the tasks before it may wait for the share of another unit
		s.serviceNeeded.Store(true)
	}
}

// reserve takes memory for the task's buffer if there is any.
func (s *session) reserve(t *task) grant {
	n := netio.BufferSize(t.BufLen)
	if s.held > 0 && s.held+n > s.srv.cfg.SessionBytes && s.held > t.held {
		return noMemory
	}
	if more := beyond(s.held+n) - beyond(s.held); more > 0 {
		if g := s.srv.budget.take(more, beyond(t.path.held+n)-beyond(t.path.held), t.path.unitShare(), s); g != granted {
			return g
		}
	}
	s.charge(t, n)
	s.attachBuffer(t)
	return granted
}

// force takes memory even if none is free. If the command's unit has far more than its share, it
// ends the command with TASK SET FULL, and the initiator sends it again.
func (s *session) force(t *task) {
	n := netio.BufferSize(t.BufLen)
	more := beyond(s.held+n) - beyond(s.held)
	if more > 0 && !s.srv.budget.force(more, beyond(t.path.held+n)-beyond(t.path.held), t.path.unitShare()) {
		t.Refuse(scsi.TaskSetFull)
		return
	}
	s.charge(t, n)
	s.attachBuffer(t)
}

func (s *session) charge(t *task, n int64) {
	s.held += n
	t.held += n
	t.path.held += n
}

func (s *session) attachBuffer(t *task) {
	t.buffer = netio.NewBuffer(t.BufLen)
	t.Buf, t.Buffer = t.buffer.Data(t.BufLen), t.buffer
}

// freeBuffers frees a task's buffers. The caller holds mu, which waking other sessions does not
// need.
func (s *session) freeBuffers(t *task) {
	if t.want { // it failed while it waited for memory: another command must not inherit its place in the queue
		t.want = false
		s.waiting = slices.DeleteFunc(s.waiting, func(o *task) bool { return o == t })
		s.wake() // the next task may need less
	}
	if t.buffer != nil {
		t.buffer.Release()
		t.buffer = nil
	}
	s.dropFirstBurst(t)
	if t.held == 0 {
		return
	}
	more, own := beyond(s.held)-beyond(s.held-t.held), beyond(t.path.held)-beyond(t.path.held-t.held)
	s.charge(t, -t.held)
	if more > 0 {
		s.srv.budget.give(more, own, t.path.unitShare())
	}
	if len(s.waiting) > 0 {
		s.wake()
	}
}

// dropFirstBurst frees the buffer of a task's first burst. The caller holds mu.
func (s *session) dropFirstBurst(t *task) {
	if t.firstBurst != nil {
		t.firstBurst.Release()
		t.firstBurst = nil
		s.releaseOverflow(ourFirstBurst)
	}
}

// serviceTasks drops aborted tasks, updates the LUNs if they have changed, and gives memory to the
// tasks that wait for it, in order.
func (s *session) serviceTasks() {
	s.dropAborted()
	if s.relist.CompareAndSwap(true, false) {
		s.updateLUNs()
	}
	for {
		t := s.grantWaiting()
		if t == nil {
			return
		}
		t.lastData.Store(s.elapsed(s.batchTime)) // the initiator was not late: the task has waited for memory here
		if t.firstBurst != nil {
			copy(t.Buf, t.firstBurst.Data(min(t.received, t.OutLen, ourFirstBurst)))
			s.mu.Lock()
			s.dropFirstBurst(t)
			s.mu.Unlock()
		}
		if t.OutLen == 0 || t.collected {
			s.collect(t)
		}
	}
}

// grantWaiting gives memory to the first waiting task for which there is enough, and returns the
// task. It passes over LUNs whose unit has used up its share.
func (s *session) grantWaiting() *task {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.broken {
		return nil
	}
	var full []*path
	for i, t := range s.waiting {
		if slices.Contains(full, t.path) {
			continue
		}
		switch s.reserve(t) {
		case granted:
			t.want = false
			s.waiting = slices.Delete(s.waiting, i, i+1)
			return t
		case noMemory:
			return nil
		}
		full = append(full, t.path)
	}
	return nil
}

// dropAborted frees the tasks that were aborted before they ran.
func (s *session) dropAborted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := s.waiting[:0]
	for _, t := range s.waiting {
		if t.receiving() {
			left = append(left, t)
		}
	}
	clear(s.waiting[len(left):])
	s.waiting = left
	for _, t := range s.tasks {
		if t.state.Load() == taskAborted {
			s.forget(t)
			s.leaveWindow(t)
			s.recycle(t)
		}
	}
}
