package vhost

import (
	"context"
	"fmt"
	"math/bits"
	"os"
)

// addressLogged is the flag of setVringAddr that has changes of the used ring logged.
const addressLogged = 1

// handleRing is handle for the messages about one queue.
func (s *session) handleRing(m *message) (reply []byte, err error) {
	q, err := s.queueOf(m)
	if err != nil {
		return nil, err
	}
	switch m.kind {
	case setVringNum, setVringBase:
		err = s.change(func() error { return q.setNumber(m.kind, m.u32(4)) })
	case setVringAddr:
		err = s.change(func() error {
			q.ring.ringAddresses = ringAddresses{m.u64(8), m.u64(16), m.u64(24), m.u64(32), m.u32(4)&addressLogged != 0}
			q.ring.locate(&s.memory)
			return nil
		})
	case setVringKick:
		err = s.setKick(q, m)
	case setVringCall:
		if err = s.replaceFile(&q.call, m); err == nil && q.started {
			signal(q.call) // the last interrupt may have gone to the previous descriptor
		}
	case setVringErr:
		err = s.replaceFile(&q.alarm, m)
	case setVringEnable:
		if q.enabled = m.u32(4) != 0; q.enabled {
			return nil, s.run(q)
		}
		err = s.halt(q, s.ctx.Done())
	case getVringBase:
		if !q.known && !s.negotiated.Load() {
			return []byte{}, nil // after an invalid reply, QEMU falls back to the used index
		}
		err = s.stop(q)
		reply = le.AppendUint32(m.payload[:4:4], uint32(q.base()))
	}
	return reply, err
}

// queueOf returns the queue that a message names.
func (s *session) queueOf(m *message) (*queue, error) {
	index := m.u32(0)
	if m.kind == setVringKick || m.kind == setVringCall || m.kind == setVringErr {
		index &= 0xff // the next bit says that there is no descriptor
	}
	if index >= maxQueues {
		return nil, fmt.Errorf("%w: queue %d exceeds the limit of %d queues", errProtocol, index, maxQueues)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := len(s.queues); i <= int(index); i++ {
		s.queues = append(s.queues, &queue{session: s, index: i, call: -1, alarm: -1, ring: ring{log: &s.dirty}, wake: make(chan struct{}, 1)})
	}
	return s.queues[index], nil
}

// setNumber sets the size or the first available index of a stopped ring.
func (q *queue) setNumber(kind, n uint32) error {
	switch {
	case q.started:
		return fmt.Errorf("%w: queue %d changes while it runs", errProtocol, q.index)
	case kind == setVringBase:
		q.nextAvailable = uint16(n)
	case n > maxQueueSize || bits.OnesCount32(n) != 1:
		q.ring.size = 0 // the guest has chosen it, so only its queue fails
		q.session.socket.warn("vhost: queue size refused; it must be a power of two", "queue", q.index, "size", n, "max", maxQueueSize)
	default:
		q.ring.size = uint16(n)
	}
	return nil
}

func (q *queue) base() uint16 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.nextAvailable
}

func (s *session) setKick(q *queue, m *message) error {
	if err := s.halt(q, s.ctx.Done()); err != nil {
		return err
	}
	fd, err := m.takeFile()
	if err != nil {
		return err
	}
	q.closeKick()
	q.kick = os.NewFile(uintptr(fd), "kick")
	return s.run(q)
}

func (q *queue) closeKick() {
	if q.kick != nil {
		_ = q.kick.Close() // it is only polled
		q.kick = nil
	}
}

// run starts the worker of a queue that is ready. It does not wait for a kick, which an earlier
// process may have consumed.
func (s *session) run(q *queue) (err error) {
	enabled := q.enabled || !s.has(featureProtocol)
	if q.worker != nil || q.kick == nil || !enabled {
		return nil
	}
	resumed := false
	err = s.change(func() error {
		if !q.started {
			used, err := q.start()
			if err != nil {
				q.disable(err)
			}
			resumed, q.started, q.known = used && !q.known, true, true
		}
		signal(q.call) // an earlier process may have ended before it sent an interrupt
		s.running++
		return nil
	})
	if err != nil {
		return err
	}
	if resumed {
		s.volume.resume()
	}
	q.worker, err = startWorker(q)
	return err
}

// halt ends the worker of a queue, unless cancel is closed first.
func (s *session) halt(q *queue, cancel <-chan struct{}) error {
	if q.worker == nil {
		return nil
	}
	q.worker.halt()
	select {
	case <-q.worker.done:
	case <-cancel:
		return context.Cause(s.ctx)
	}
	q.worker = nil
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running--
	return nil
}

// drain halts a queue and waits until its requests are complete, unless cancel is closed first.
func (s *session) drain(q *queue, cancel <-chan struct{}) error {
	if err := s.halt(q, cancel); err != nil {
		return err
	}
	s.draining.Store(true)
	defer s.draining.Store(false)
	for !q.idle() {
		select {
		case <-s.drained:
		case <-cancel:
			return context.Cause(s.ctx)
		}
	}
	return nil
}

func (s *session) drainAll(cancel <-chan struct{}) {
	for _, q := range s.queues {
		if q.worker != nil {
			q.worker.halt()
		}
	}
	for _, q := range s.queues {
		_ = s.drain(q, cancel) // the session ends either way
	}
}

// stop stops a ring. The hypervisor may migrate the guest afterwards, so every request that was
// taken has to be answered first.
func (s *session) stop(q *queue) error {
	if err := s.drain(q, s.ctx.Done()); err != nil {
		return err
	}
	return s.change(func() error {
		if q.started && !q.broken {
			q.record.setState(recordStopped)
		}
		q.started = false
		q.closeKick()
		return nil
	})
}
