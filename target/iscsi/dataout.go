package iscsi

import (
	"pstorage/target/scsi"
)

// firstData takes the immediate data of a command, and determines whether more unsolicited data
// follows.
func (s *session) firstData(t *task, p pdu) {
	writes := p.header[1]&flagWrite != 0
	t.unsolicited = writes && !p.final()
	t.limit = min(s.params.firstBurst, t.OutMax)
	t.lastData.Store(s.elapsed(s.batchTime))
	switch n := len(p.data); {
	case n > 0 && (!writes || !s.params.immediateData || n > t.limit), t.unsolicited && s.params.initialR2T:
		t.FailTransfer(scsi.Unsolicited)
		t.OutLen, t.BufLen = 0, 0
	case t.BufLen > 0:
		s.allocateBuffer(t, n > 0 || t.unsolicited)
		t.take(p.data)
	}
	if t.received = len(p.data); !t.unsolicited {
		s.collect(t)
	}
}

// take copies data-out to the task's buffer. It drops data that the command has no use for.
func (t *task) take(data []byte) {
	if t.received < t.OutLen && len(data) > 0 {
		copy(t.place()[t.received:], data)
	}
}

// place returns the buffer for data-out: the task's own or, until there is memory for that, the one
// for its first burst.
func (t *task) place() []byte {
	if t.firstBurst != nil {
		return t.firstBurst.Data(min(t.OutLen, ourFirstBurst))
	}
	return t.Buf[:t.OutLen]
}

// dataOut handles a Data-Out PDU. If no task expects the PDU, it belongs to an aborted task and is
// dropped.
func (s *session) dataOut(p pdu) error {
	s.mu.Lock()
	t, wrong := s.find(p.tag()), s.acknowledgesFuture(p.header)
	s.mu.Unlock()
	if wrong {
		return errStatSN
	}
	if t == nil || p.u32(20) != t.ttt {
		return nil
	}
	if !t.receiving() || !t.unsolicited && t.ttt == reservedTag {
		return nil
	}
	t.lastData.Store(s.elapsed(s.batchTime))
	s.checkData(t, p)
	if t.Status == scsi.Good {
		t.take(p.data)
	}
	t.received += len(p.data)
	t.dataSN++
	if p.final() {
		t.unsolicited, t.ttt = false, reservedTag
		s.collect(t)
	}
	return nil
}

// checkData fails the task unless the PDU is the next one: in order, numbered, and within the data
// that the initiator may send now.
func (s *session) checkData(t *task, p pdu) {
	if t.Status != scsi.Good {
		return
	}
	switch {
	case p.damaged:
		t.FailTransfer(scsi.Damaged)
	case p.u32(36) != t.dataSN:
		t.FailTransfer(scsi.WrongSequence)
	case int(p.u32(40)) != t.received:
		t.FailTransfer(scsi.WrongOffset)
	case t.received+len(p.data) > t.limit:
		t.FailTransfer(scsi.Unsolicited)
	case p.final() && t.ttt != reservedTag && t.received+len(p.data) < t.limit:
		t.FailTransfer(scsi.WrongSequence)
	}
}

// collect continues a task after a complete sequence of data: it requests the next one, or starts
// the command.
func (s *session) collect(t *task) {
	switch {
	case t.Status != scsi.Good, t.state.Load() == taskCleared:
		t.OutLen = 0
		s.start(t)
	case t.want: // continues when there is memory
		t.collected = true
	case t.received < t.OutLen:
		s.requestData(t)
	default:
		s.start(t)
	}
}

// requestData sends an R2T for the next burst.
func (s *session) requestData(t *task) {
	s.lastTTT++
	if s.lastTTT == reservedTag {
		s.lastTTT = 0
	}
	n := min(t.OutLen-t.received, s.params.maxBurst)
	t.ttt, t.dataSN, t.limit = s.lastTTT, 0, t.received+n
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.control(opR2T)
	h := c.head()
	copyLUN(h, t.lun)
	h.put(16, t.tag)
	h.put(20, t.ttt)
	h.put(36, t.r2tSN)
	h.put(40, uint32(t.received))
	h.put(44, uint32(n))
	t.r2tSN++
	s.send(c)
}
