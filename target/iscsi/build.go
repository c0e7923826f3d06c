package iscsi

import (
	"encoding/binary"

	"pstorage/target/internal/netio"
	"pstorage/target/scsi"
)

// build turns the first entries of the queue into pieces, as many as one system call takes. It
// reports whether there are any. The caller holds mu, and is flushing or about to.
func (s *session) build() bool {
	s.store, s.joined = s.store[:0], 0
	for s.first < len(s.queue) && !s.full() && !s.last {
		e := s.queue[s.first]
		if e.task != nil && !s.buildTask(e.task) {
			break
		}
		if e.ctl != nil {
			s.buildControl(e.ctl)
		}
		s.built = append(s.built, e)
		s.queue[s.first] = entry{}
		s.first++
	}
	s.pieces = s.store
	return len(s.pieces) > 0
}

func (s *session) buildControl(c *control) {
	if !c.request {
		s.controls--
	}
	if c.head().opcode() == opTextReply {
		s.textPending = false
	}
	s.stamp(c.head(), c.counts)
	s.last = c.last
	s.addHeader(c.hdr[:])
	if len(c.data) > 0 {
		s.addSegment(c.data)
	}
}

// stamp sets the sequence numbers in a PDU's header.
func (s *session) stamp(h header, counts bool) {
	h.put(24, s.statSN)
	s.lastStamped = s.statSN
	if counts {
		s.statSN++
	}
	s.stampWindow(h)
}

func (s *session) stampWindow(h header) {
	s.maxCmdSN = s.expCmdSN + uint32(s.srv.cfg.Queue-s.inUse) - 1
	h.put(28, s.expCmdSN)
	h.put(32, s.maxCmdSN)
}

// buildTask makes the PDUs that answer a task. It returns false if there is no room for all of
// them.
func (s *session) buildTask(t *task) bool {
	for t.sent < t.sendLen {
		if s.full() {
			return false
		}
		s.buildDataIn(t)
	}
	if t.sendLen == 0 {
		s.leaveWindow(t)
		s.buildResponse(t)
	}
	return true
}

// buildDataIn makes the next Data-In PDU. The last one carries the status.
func (s *session) buildDataIn(t *task) {
	burst := s.params.maxBurst - t.sent%s.params.maxBurst
	n := min(t.sendLen-t.sent, s.params.maxSend, burst)
	last := t.sent+n == t.sendLen
	h, joined := s.dataHeader(t)
	h[0], h[1] = opDataIn, 0
	if n == burst || last {
		h[1] |= flagFinal
	}
	h.setDataLen(n)
	h.put(16, t.tag)
	h.put(20, reservedTag)
	if last {
		s.leaveWindow(t)
		flags, residual := t.residual()
		h[1] |= flagStatus | flags
		h[3] = t.Status
		h.put(44, residual)
		s.stamp(h, true)
	} else {
		s.stampWindow(h)
	}
	h.put(36, t.pdus)
	h.put(40, uint32(t.sent))
	s.addData(t, h, n, joined)
	t.sent += n
	t.pdus++
}

// dataHeader returns an empty header. The one for a task's first PDU lies directly before the data
// in the task's buffer.
func (s *session) dataHeader(t *task) (h header, joined bool) {
	if t.sent == 0 && t.buffer != nil {
		h = t.buffer.Whole()[s.headAt():][:headerSize]
		clear(h)
		return h, true
	}
	return s.newHeader(), false
}

// headAt returns the offset of that header in the buffer. Header, digest and data go out as one
// piece.
func (s *session) headAt() int {
	if s.params.headerDigest {
		return netio.Headroom - headerSize - netio.DigestSize
	}
	return netio.Headroom - headerSize
}

// region takes n bytes of the space for headers and digests. Successive regions are adjacent.
func (o *outbox) region(n int) []byte {
	b := o.space[o.used:][:n:n]
	o.used += n
	return b
}

// full reports whether there may be no room for one more PDU, which has at most three pieces:
// header, data and digest.
func (o *outbox) full() bool {
	return len(o.store) > netio.MaxVectors-3 || o.used+headerSize+2*netio.DigestSize > len(o.space)
}

func (s *session) newHeader() header {
	h := s.region(headerSize)
	clear(h)
	return h
}

// add adds a piece. It joins the piece to the last one if both are adjacent in the space for
// headers.
func (o *outbox) add(b []byte) {
	k := len(o.store) - 1
	if o.joined > 0 && o.joined < len(o.space) && &b[0] == &o.space[o.joined] {
		start := o.joined - len(o.store[k])
		o.joined += len(b)
		o.store[k] = o.space[start:o.joined]
		return
	}
	o.store = append(o.store, b)
	o.joined = 0
	if at := o.used - len(b); at >= 0 && at < len(o.space) && &b[0] == &o.space[at] {
		o.joined = o.used
	}
}

// addHeader adds a header that is complete, with its digest.
func (s *session) addHeader(h header) {
	s.add(h)
	if s.params.headerDigest {
		s.add(netio.AppendDigest(s.region(netio.DigestSize)[:0], h))
	}
}

// addSegment adds a data segment, padding included, with its digest.
func (s *session) addSegment(b []byte) {
	s.add(b)
	s.addDataDigest(b)
}

func (s *session) addDataDigest(b []byte) {
	if s.params.dataDigest {
		s.add(netio.AppendDigest(s.region(netio.DigestSize)[:0], b))
	}
}

// addData adds a header and n bytes of data with their padding. A buffer has room for padding after
// its data.
func (s *session) addData(t *task, h header, n int, joined bool) {
	end := t.sent + n
	buf := t.Buf[:cap(t.Buf)]
	if t.buffer != nil {
		buf = t.buffer.Whole()[netio.Headroom:]
	}
	pad := padded(n)
	clear(buf[end : t.sent+pad])
	if !joined {
		s.addHeader(h)
		s.addSegment(buf[t.sent : t.sent+pad])
		return
	}
	if s.params.headerDigest {
		netio.AppendDigest(t.buffer.Whole()[:netio.Headroom-netio.DigestSize], h)
	}
	s.add(t.buffer.Whole()[s.headAt() : netio.Headroom+pad])
	s.addDataDigest(buf[:pad])
}

// buildResponse makes a SCSI Response PDU. Successive ones are adjacent, and become one piece.
func (s *session) buildResponse(t *task) {
	h := s.newHeader()
	flags, residual := t.residual()
	h[0], h[1] = opResponse, flagFinal|flags
	h[3] = t.Status
	h.put(16, t.tag)
	s.stamp(h, true)
	h.put(36, t.pdus+t.r2tSN)
	h.put(44, residual)
	if t.Status != scsi.CheckCondition {
		s.addHeader(h)
		return
	}
	clear(t.sense[:])
	sense := t.AppendSense(t.sense[:2])
	binary.BigEndian.PutUint16(sense, uint16(len(sense)-2))
	h.setDataLen(len(sense))
	s.addHeader(h)
	s.addSegment(sense[:padded(len(sense))])
}

// residual returns the residual count: by how much the command's data differs from what the
// initiator expected.
func (t *task) residual() (flags byte, n uint32) {
	want, room := t.OutWant, t.OutMax
	if t.InMax > 0 || t.InLen > 0 {
		want, room = t.InLen, t.InMax
	}
	switch {
	case want > room:
		return flagOverflow, uint32(want - room)
	case want < room:
		return flagUnderflow, uint32(room - want)
	}
	return 0, 0
}
