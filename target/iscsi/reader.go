package iscsi

import (
	"errors"
	"net"
	"os"
	"time"
)

const (
	// maxImmediate is how many commands outside the CmdSN window may be outstanding.
	maxImmediate = 16
	// maxControls is how many replies to requests that are not SCSI commands may wait to be sent.
	// Beyond that, no further request is read.
	maxControls = 64
)

// errStopping ends the reader of a session that is to end.
var errStopping = errors.New("the session is closing")

// read handles PDUs until the connection fails or the session is to end.
func (s *session) read() error {
	if err := s.pool.Run(s.receiveOnce); err != errStopping {
		return err
	}
	return nil
}

// receiveOnce handles the PDUs that one system call brings. Their requests go to the device in one
// call, and the answers to the initiator in one. Then it does the work that the device leaves to
// it. If another goroutine relieves this reader meanwhile, it begins with the next call of
// receiveOnce.
func (s *session) receiveOnce() error {
	if err := s.waitForControls(); err != nil {
		return err
	}
	n, err := s.receiver.Fill()
	if n > 0 {
		s.lastSeen.Store(s.elapsed(s.now()))
	}
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	if err != nil { // woken by wake
		s.conn.SetReadDeadline(time.Time{})
		if s.stopping.Load() {
			return errStopping
		}
	}
	return s.handle()
}

// handle handles the complete PDUs in the buffer.
func (s *session) handle() error {
	s.batchTime = s.now()
	s.cork()
	err := s.pdus()
	if err == nil && s.serviceNeeded.CompareAndSwap(true, false) {
		s.serviceTasks()
	}
	if err == nil {
		s.pool.Open(s.sole())
	}
	s.submit()
	s.uncork()
	if err != nil {
		return err
	}
	return s.pool.Work()
}

// sole reports whether the initiator has only one command under way, which has just become ready.
func (s *session) sole() bool {
	if len(s.dirty) != 1 || len(s.receiver.Unread()) > 0 {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inUse == 1
}

func (s *session) pdus() error {
	for {
		p, size, err := s.params.parse(s.receiver.Unread(), ourSegment)
		if err != nil {
			return err
		}
		if size == 0 {
			break
		}
		s.receiver.Skip(size)
		if s.leaving {
			continue
		}
		if err := s.pdu(p); err != nil {
			return err
		}
	}
	s.receiver.Compact()
	return nil
}

// pdu handles one PDU. A command with damaged data ends the session, as it cannot be recovered at
// error recovery level 0. A damaged Data-Out PDU only fails its command.
func (s *session) pdu(p pdu) error {
	if p.damaged {
		s.reject(p, rejectDigest)
		if p.opcode() != opDataOut {
			return errDigest
		}
	}
	switch p.opcode() {
	case opCommand:
		return s.command(p)
	case opDataOut:
		return s.dataOut(p)
	case opNopOut:
		return s.nopOut(p)
	case opTaskRequest:
		return s.taskRequest(p)
	case opText:
		return s.text(p)
	case opLogout:
		return s.logout(p)
	case opSNACK:
		s.reject(p, rejectSNACK)
	case opLogin:
		return errOpcode
	default:
		s.reject(p, rejectUnsupported)
	}
	return nil
}

// sequence checks the CmdSN of a request. take is false if the request is to be ignored: it is a
// duplicate, or outside the window (RFC 7143, 4.2.2.1). Called with mu held.
func (s *session) sequence(h header) (take bool, err error) {
	sn := h.cmdSN()
	switch {
	case s.acknowledgesFuture(h):
		return false, errStatSN
	case h.immediate():
		return true, nil
	case snLess(sn, s.expCmdSN), snLess(s.maxCmdSN, sn):
		return false, nil
	case sn != s.expCmdSN: // on one connection commands come in order
		return false, errSequence
	}
	s.expCmdSN++
	return true, nil
}

// acknowledgesFuture reports whether ExpStatSN is beyond the replies that were sent. It tolerates
// one more: some initiators count the StatSN of an R2T or a ping, which the next reply will have.
// Called with mu held.
func (s *session) acknowledgesFuture(h header) bool { return snLess(s.statSN+1, h.u32(28)) }

func (s *session) sequenced(h header) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sequence(h)
}

// submit hands the batch's requests to the devices.
func (s *session) submit() {
	for i, p := range s.dirty {
		p.submit()
		s.dirty[i] = nil
	}
	s.dirty = s.dirty[:0]
}

// wake makes the reader check its flags although no PDU has arrived.
func (s *session) wake() {
	s.serviceNeeded.Store(true)
	s.conn.SetReadDeadline(time.Unix(1, 0))
}

// waitForControls holds the reader up while too many replies wait to be sent. Sending them does not
// need the reader.
func (s *session) waitForControls() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.controls > maxControls && !s.broken {
		s.waitsForControls = true
		s.drained.Wait()
	}
	s.waitsForControls = false
	s.receiver.Soon = s.inUse == 0
	if s.broken {
		return net.ErrClosed
	}
	return nil
}
