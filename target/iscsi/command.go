package iscsi

import (
	"pstorage/target/internal/netio"
	"pstorage/target/scsi"
)

// command handles a SCSI Command PDU.
func (s *session) command(p pdu) error {
	if s.target == nil {
		s.reject(p, rejectProtocol)
		return nil
	}
	if p.tag() == reservedTag {
		s.reject(p, rejectInvalidField)
		return nil
	}
	t, why, err := s.newTask(p)
	switch {
	case err != nil:
		return err
	case why != 0:
		s.reject(p, why)
		return nil
	case t == nil:
		return nil
	}
	s.prepare(t, p)
	s.firstData(t, p)
	return nil
}

// newTask checks the CmdSN and makes the task. If it returns neither a task nor a reason to reject
// the command, the command is to be ignored.
func (s *session) newTask(p pdu) (t *task, why byte, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	take, err := s.sequence(p.header)
	if err != nil || !take {
		return nil, 0, err
	}
	if s.find(p.tag()) != nil {
		return nil, rejectInProgress, nil
	}
	if t = s.allocate(); t == nil {
		return nil, rejectImmediate, nil
	}
	if t.inWindow = !p.immediate(); t.inWindow {
		s.inUse++
	}
	t.tag, t.path, t.silent = p.tag(), nil, false
	if n, ok := lunNumber(p.lun()); ok {
		t.path = s.paths[n]
	}
	if t.path != nil {
		s.use(t.path)
	}
	slot := &s.table[t.tag%tableSize]
	t.next, *slot = *slot, t
	t.lastData.Store(s.elapsed(s.batchTime))
	t.state.Store(taskReceiving)
	return t, 0, nil
}

// use counts a task of a LUN and, with its first task, the LUN.
func (s *session) use(p *path) {
	p.inUse++
	if !p.used {
		p.used = true
		s.lunsUsed++
	}
}

// allocate returns a free task, or nil if there are as many as allowed. The limit has room for
// tasks whose answers are being written, which have left the CmdSN window.
func (s *session) allocate() *task {
	if t := s.freeList; t != nil {
		s.freeList = t.next
		return t
	}
	if len(s.tasks) >= s.srv.cfg.Queue+maxImmediate+netio.MaxVectors {
		return nil
	}
	t := &task{}
	t.Req.Done, t.Req.Owner = s, t
	s.tasks = append(s.tasks, t)
	return t
}

// find looks a task up by its tag.
func (s *session) find(tag uint32) *task {
	t := s.table[tag%tableSize]
	for t != nil && t.tag != tag {
		t = t.next
	}
	return t
}

// forget removes the task from the table, so that its tag can be used again.
func (s *session) forget(t *task) {
	p := &s.table[t.tag%tableSize]
	for *p != t {
		p = &(*p).next
	}
	*p, t.next = t.next, nil
}

// prepare has the logical unit decode the command.
func (s *session) prepare(t *task, p pdu) {
	t.Reset()
	t.began, t.lun = s.batchTime, p.lun()
	t.received, t.limit, t.dataSN, t.r2tSN, t.ttt = 0, 0, 0, 0, reservedTag
	t.sent, t.sendLen, t.pdus, t.collected = 0, 0, 0, false
	copy(t.CDB[:], p.header[32:])
	t.CDBLen = len(t.CDB)
	length := int(p.u32(20))
	if p.header[1]&flagWrite != 0 {
		t.OutMax = length
		if p.header[1]&flagRead != 0 {
			t.InMax = int(readLength(p.ahs))
		}
	} else if p.header[1]&flagRead != 0 {
		t.InMax = length
	}
	if scsi.ReportsLUNs(t.CDB[:]) {
		s.lunsReported()
	}
	if t.path == nil {
		scsi.NoLU(&t.Task, t.lun == 0, s.lunIDs()...)
		return
	}
	switch at := t.path.awaitOpen(); {
	case at == nil:
		s.answerUnopened(t)
	case !t.path.admits(at, t.CDB[:]):
		scsi.Replaced(&t.Task, &t.path.warned, t.lun == 0, s.lunIDs()...)
	default:
		claimed := t.path.isClaimed(at, t.CDB[:])
		at.nexus.Prepare(&t.Task)
		if !claimed && t.Status == scsi.Good {
			t.Refuse(scsi.Busy)
		}
		if s.role.isStale(p.header) && t.Status == scsi.Good && (t.InMax == 0 || t.OutMax > 0) {
			s.refuseStale(t)
		}
		s.checkShare(t)
	}
}

// checkShare refuses a command if its LUN has taken more than half of the commands or the memory
// that the session's LUNs share: a LUN that hangs must not take all of them. A LUN that is used
// alone may have all, because QEMU's initiator, which uses one LUN, fails a request after seven
// refusals.
func (s *session) checkShare(t *task) {
	if len(s.paths) < 2 || t.Status != scsi.Good { // keep the status that the task has already
		return
	}
	s.mu.Lock()
	full := t.path.inUse > s.srv.cfg.Queue/2 || t.BufLen > 0 && t.path.held > 0 && t.path.held+netio.BufferSize(t.BufLen) > s.srv.cfg.SessionBytes/2
	alone := s.lunsUsed < 2
	s.mu.Unlock()
	if full && !alone {
		t.Refuse(scsi.TaskSetFull)
	}
}

// start starts a command whose data-out is complete.
func (s *session) start(t *task) {
	if !s.setRunning(t) {
		s.serviceNeeded.Store(true)
		return
	}
	switch t.Start() {
	case scsi.Done:
		s.finish(t)
	case scsi.Submit:
		if len(t.path.batch) == 0 {
			s.dirty = append(s.dirty, t.path)
		}
		t.path.batch = append(t.path.batch, &t.Req)
	}
}

// setRunning returns false for a task that its initiator has aborted.
func (s *session) setRunning(t *task) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch t.state.Load() {
	case taskReceiving:
	case taskCleared:
		t.Refuse(scsi.Busy)
	default:
		return false
	}
	t.state.Store(taskRunning)
	s.running++
	return true
}
