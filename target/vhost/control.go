package vhost

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// If QEMU 7.2 loses its connection while the device is stopped, as in a paused guest or an incoming
// migration, it no longer notices disconnections. It reconnects silently, without a handshake, and
// configures the device when the guest next resumes. So no message depends on an earlier handshake.

// readMessages handles the hypervisor's messages until one fails or the connection ends.
func (s *session) readMessages() error {
	for {
		m, err := receive(s.conn)
		if err != nil {
			return err
		}
		err = s.respond(m)
		closeFiles(m.files...)
		if err != nil {
			return err
		}
	}
}

// respond handles a message and sends the reply, if it needs one.
func (s *session) respond(m *message) error {
	if m.kind == getInflightFD {
		return s.createInflight(m)
	}
	reply, err := s.handle(m)
	if err != nil {
		return err
	}
	if reply == nil && m.flags&flagNeedReply != 0 {
		reply = number(0)
	}
	if reply == nil {
		return nil
	}
	return s.send(m.kind, reply, nil)
}

func number(v uint64) []byte { return le.AppendUint64(nil, v) }

func (s *session) send(kind uint32, payload, control []byte) error {
	timer := time.AfterFunc(sendTimeout, func() { s.fail(fmt.Errorf("%w: replies are not read", errProtocol)) })
	defer timer.Stop()
	_, _, err := s.conn.WriteMsgUnix(encode(kind, flagReply, payload), control, nil)
	return err
}

// handle executes a message, and returns the payload of its reply, or nil if it has none.
func (s *session) handle(m *message) (reply []byte, err error) {
	switch m.kind {
	case resetOwner, setLogFD:
	case setOwner:
		s.ownerFirst = !s.offered
	case getFeatures:
		return number(s.offer()), nil
	case setFeatures:
		return nil, s.setFeatures(m.u64(0))
	case getProtocolFeatures:
		return number(s.protocolOffer()), nil
	case setProtocolFeatures:
		s.negotiated.Store(true)
	case getQueueNum:
		return number(maxQueues), nil
	case getConfig:
		return s.getConfig(m)
	case setConfig:
		return s.refuseConfig(m), nil
	case setMemTable:
		return nil, s.change(func() error { return s.setMemory(m) })
	case getMaxMemSlots:
		return number(maxSlots), nil
	case addMemRegion, removeMemRegion:
		return nil, s.change(func() error { return s.changeSlot(m) })
	case setLogBase:
		return number(0), s.change(func() error { return s.setLog(m) })
	case setInflightFD:
		return nil, s.change(func() error { return s.setInflight(m) })
	case setBackendReqFD:
		return nil, s.replaceFile(&s.channel, m)
	default:
		return s.handleRing(m)
	}
	return nil, nil
}

// setMemory replaces the guest's memory. Requests in flight have guest addresses, so they need not
// drain first.
func (s *session) setMemory(m *message) error {
	defer s.locateRings()
	if n := len(m.files); m.u32(0) != uint32(n) || len(m.payload) < 8+n*regionSize {
		return fmt.Errorf("%w: a table of %d regions has %d file descriptors", errProtocol, m.u32(0), n)
	}
	s.memory.clear()
	for i, fd := range m.files {
		if err := s.memory.add(m.payload[8+i*regionSize:], fd); err != nil {
			return err
		}
	}
	return nil
}

func (s *session) locateRings() {
	for _, q := range s.queues {
		q.ring.locate(&s.memory)
	}
}

func (s *session) setLog(m *message) error {
	fd, err := m.file()
	if err != nil {
		return err
	}
	s.dirty.unmap()
	s.dirty.mapping, err = mapFile(fd, m.u64(8), m.u64(0))
	return err
}

// createInflight sends a new inflight region, which the hypervisor passes back to setInflight.
func (s *session) createInflight(m *message) error {
	f, err := describeInflight(m)
	if err != nil {
		return err
	}
	fd, err := f.create()
	if err != nil {
		return fmt.Errorf("cannot create the inflight region: %w", err)
	}
	defer closeFiles(fd)
	le.PutUint64(m.payload, f.size())
	le.PutUint64(m.payload[8:], 0)
	return s.send(m.kind, m.payload, unix.UnixRights(fd))
}

func (s *session) setInflight(m *message) error {
	f, err := describeInflight(m)
	if err != nil {
		return err
	}
	fd, err := m.file()
	if err != nil {
		return err
	}
	if m.u64(0) < f.minimumSize() {
		return fmt.Errorf("%w: the inflight region is too small", errProtocol)
	}
	for _, q := range s.queues {
		if q.started {
			return fmt.Errorf("%w: the inflight region changes while queue %d runs", errProtocol, q.index)
		}
		q.record = nil
	}
	if f.mapping, err = mapFile(fd, m.u64(8), min(m.u64(0), f.size())); err != nil {
		return err
	}
	s.inflight.unmap()
	s.inflight = f
	s.mergeHeader()
	return nil
}

// replaceFile replaces a descriptor that session.mu guards with that of a message, or with none.
func (s *session) replaceFile(fd *int, m *message) error {
	return s.change(func() (err error) {
		closeFiles(*fd)
		if *fd = -1; len(m.files) > 0 {
			*fd, err = m.takeFile()
		}
		return err
	})
}
