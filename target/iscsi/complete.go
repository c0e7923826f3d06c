package iscsi

import (
	"errors"
	"time"

	"pstorage/blockstore/block"
	"pstorage/cs/wire/handoff"
	"pstorage/target/scsi"
)

// finish answers a task that has ended on the reader's goroutine.
func (s *session) finish(t *task) {
	s.mu.Lock()
	told := s.answer(t, s.batchTime, nil)
	s.mu.Unlock()
	for _, f := range told {
		f()
	}
	s.flush()
}

// ReaderTeam implements block.ConnectionReader.
func (s *session) ReaderTeam() *handoff.Team { return &s.pool }

// Hurries implements block.Hurrier: an abort, and a session that ends, wait for their commands.
func (s *session) Hurries(r *block.Request) bool {
	return s.stopping.Load() || r.Owner.(*task).state.Load() == taskAborting
}

// Abandons implements block.Abandoner.
func (s *session) Abandons(r *block.Request) bool {
	return s.doubted.Load() || r.Owner.(*task).state.Load() == taskAborting
}

// doubt implements block.Connection.Doubt. An initiator that still uses this path logs in again,
// and repeats the commands that it has not completed on another.
func (s *session) doubt() {
	s.doubted.Store(true)
	s.kill()
}

// Complete gets completed requests from the device, in batches and on any goroutine.
func (s *session) Complete(batch []*block.Request) {
	var told []func()
	now := s.now()
	s.mu.Lock()
	for _, r := range batch {
		t := r.Owner.(*task)
		if r.Err != nil && t.path != nil && t.DeviceLost() {
			if e := t.path.openLUN.Load(); e != nil { // later: unit.mu comes before session.mu
				told = append(told, func() { e.unit.each((*path).lose) })
			}
		}
		if t.state.Load() == taskAborting && !t.silent && !s.broken && t.FinishCleared() {
			t.state.Store(taskRunning)
			told = s.answer(t, now, told)
			continue
		}
		if errors.Is(r.Err, block.ErrLostWrites) && (t.state.Load() == taskAborting || s.broken) {
			t.reportLoss()
		}
		if t.state.Load() == taskAborting || t.Step() {
			told = s.answer(t, now, told)
		}
	}
	s.mu.Unlock()
	for _, f := range told {
		f()
	}
	s.flush()
}

// reportLoss makes the next flush report the lost writes once more (R9loss). No initiator hears
// that this flush has failed: the one that aborted it will send it again. Called with session.mu
// held.
func (t *task) reportLoss() {
	if e := t.path.openLUN.Load(); e != nil {
		block.Unheard(e.unit.dev)
	}
}

// answer puts a finished task into the outbox, unless its initiator has aborted it. It returns told
// with the functions added that wait for the end of an aborted task. Called with mu held.
func (s *session) answer(t *task, now time.Time, told []func()) []func() {
	s.running--
	if t.path != nil {
		s.srv.metrics.finished(t, now)
	}
	told = append(told, t.waiters...)
	clear(t.waiters)
	t.waiters = t.waiters[:0]
	if t.state.Load() == taskAborting || s.broken {
		if t.silent || s.broken {
			s.discardTask(t)
			return told
		}
		t.Release()
		t.Refuse(scsi.Busy)
	}
	t.state.Store(taskAnswering)
	s.forget(t)
	if t.Status == scsi.Good {
		t.sendLen = min(t.InLen, t.InMax)
	}
	s.outbox.push(entry{task: t})
	return told
}

// discardTask frees a task whose answer no initiator waits for. Called with mu held.
func (s *session) discardTask(t *task) {
	s.forget(t)
	s.leaveWindow(t)
	s.recycle(t)
	if s.stopping.Load() {
		s.drained.Broadcast()
	}
}

// leaveWindow frees the task's place in the CmdSN window.
func (s *session) leaveWindow(t *task) {
	if t.inWindow {
		t.inWindow = false
		s.inUse--
	}
}

// recycle frees the task and its memory. Called with mu held.
func (s *session) recycle(t *task) {
	s.freeBuffers(t)
	if t.path != nil {
		t.path.inUse--
		s.closeUnused(t.path)
		t.path = nil
	}
	t.Release()
	t.state.Store(taskFree)
	t.next, s.freeList = s.freeList, t
}
