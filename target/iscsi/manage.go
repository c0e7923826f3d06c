package iscsi

import (
	"sync/atomic"

	"pstorage/target/scsi"
)

// Task management functions (RFC 7143, 11.5.1) and responses (11.6.1).
const (
	abortTask       = 1
	abortTaskSet    = 2
	clearACA        = 3
	clearTaskSet    = 4
	resetLU         = 5
	resetTargetWarm = 6
	resetTargetCold = 7
	reassignTask    = 8

	functionComplete     = 0
	functionNoTask       = 1
	functionNoLU         = 2
	functionNoReassign   = 4
	functionNotSupported = 5
	functionRejected     = 255
)

// taskRequest handles a Task Management Function Request. It answers when the aborted tasks can no
// longer touch data. To that end it waits for tasks at the device, without holding up the reader.
func (s *session) taskRequest(p pdu) error {
	take, err := s.sequenced(p.header)
	if err != nil || !take {
		return err
	}
	if s.target == nil {
		s.reject(p, rejectProtocol)
		return nil
	}
	tag, function := p.tag(), p.header[1]&0x7f
	if function == resetTargetWarm || function == resetTargetCold {
		s.resetTarget(tag, function == resetTargetCold)
		return nil
	}
	lun, ok := lunNumber(p.lun())
	way := s.paths[lun]
	if !ok || way == nil {
		s.functionDone(tag, functionNoLU, false)
		return nil
	}
	switch function {
	case abortTask:
		s.abortOne(tag, p.u32(20))
	case abortTaskSet:
		s.abortSet(way, func() { s.functionDone(tag, functionComplete, false) })
	case clearTaskSet, resetLU:
		if !way.mayDisturb() {
			s.abortSet(way, func() { s.functionDone(tag, functionComplete, false) })
			return nil
		}
		s.clear(tag, way, function == resetLU)
	case reassignTask:
		s.functionDone(tag, functionNoReassign, false)
	default:
		s.functionDone(tag, functionNotSupported, false)
	}
	return nil
}

// functionDone sends the response of a task management request.
func (s *session) functionDone(tag uint32, response byte, last bool) {
	s.mu.Lock()
	c := s.control(opTaskResponse)
	c.hdr[2] = response
	c.head().put(16, tag)
	c.last = last
	s.send(c)
	s.mu.Unlock()
	s.flush()
}

func (s *session) abortOne(tag, referenced uint32) {
	g := newCountdown(func() { s.functionDone(tag, functionComplete, false) })
	s.mu.Lock()
	n := s.abortLocked(g, true, func(t *task) bool { return t.tag == referenced })
	s.mu.Unlock()
	if n == 0 {
		s.functionDone(tag, functionNoTask, false)
		return
	}
	g.done()
}

// abortAll aborts all tasks of the session.
func (s *session) abortAll(done func()) {
	g := newCountdown(done)
	s.abortCounted(g)
	g.done()
}

func (s *session) abortCounted(g *countdown) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.abortLocked(g, true, func(*task) bool { return true })
}

// abortSet aborts the tasks between the session's ports at a LUN: its own, and those that replaced
// sessions have left there.
func (s *session) abortSet(p *path, done func()) {
	g := newCountdown(done)
	s.abortPathCounted(p, g, true)
	if e := p.openLUN.Load(); e != nil {
		e.unit.each(func(o *path) {
			if s.target == o.sess.target && s.replaces(o.sess) {
				o.sess.abortPathCounted(o, g, true)
			}
		})
	}
	g.done()
}

// abortPath aborts all tasks of a LUN of the session without a request of its initiator.
func (s *session) abortPath(p *path, done func()) {
	g := newCountdown(done)
	s.abortPathCounted(p, g, false)
	g.done()
}

func (s *session) abortPathCounted(p *path, g *countdown, silent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// Tasks on older paths of the same LUN end too: all of them if the initiator asks, since it knows
	// of one path only, else those on a path whose device was lost. So do the EXTENDED COPY commands
	// of other LUNs that may be at the volume, once the session begins no more commands.
	s.abortLocked(g, silent, func(t *task) bool {
		return t.path == p || t.path != nil && (silent || t.path.leaving) && t.path.lun.Number == p.lun.Number || s.isQuiesced() && t.touches(p)
	})
}

// abortCounted aborts the tasks of all sessions at a logical unit, as the session by asks, and the
// EXTENDED COPY commands of other logical units that write to it.
func (u *unit) abortCounted(g *countdown, by *session) {
	u.each(func(p *path) { p.sess.abortPathCounted(p, g, p.sess == by) })
	g.add()
	u.lu.EndCopies(g.done)
}

// abortLocked aborts the tasks that match and have not ended, and returns how many there were. The
// countdown waits for those at the device, even if another request has aborted them already.
//
// silent says that the tasks' own initiator has asked for it, which gets no answer to them. Any
// other initiator gets BUSY, and sends them again. Without an answer it would wait for its
// time-out, and then reset the logical unit. Most initiators treat TASK ABORTED like BUSY, but QEMU
// reports an error to its users. Called with mu held.
func (s *session) abortLocked(g *countdown, silent bool, match func(*task) bool) (n int) {
	for _, t := range s.tasks {
		switch t.state.Load() {
		case taskReceiving, taskCleared, taskRunning, taskAborting:
		default:
			continue
		}
		if !match(t) {
			continue
		}
		n++
		if t.receiving() {
			t.abortEarly(silent)
			s.wake()
			continue
		}
		t.silent = silent || t.silent
		t.state.Store(taskAborting)
		g.add()
		t.waiters = append(t.waiters, g.done)
		t.abandon()
	}
	return n
}

// abortEarly aborts a task that is not running yet. Called with mu held.
func (t *task) abortEarly(silent bool) {
	if silent {
		t.state.Store(taskAborted)
	} else {
		t.state.Store(taskCleared)
	}
}

// abandon says that no initiator waits for the task any more, so that it ends before background
// work that it has begun. Called with session.mu held.
func (t *task) abandon() {
	if t.path == nil {
		return
	}
	if e := t.path.openLUN.Load(); e != nil {
		e.unit.lu.Abandon(&t.Task)
	}
}

// clear ends all tasks of a logical unit, those of all initiators. With reset it also resets the
// logical unit.
func (s *session) clear(tag uint32, way *path, reset bool) {
	at := way.openLUN.Load()
	if at == nil && way.isOpenElsewhere() { // only other sessions have it open, and their tasks go on
		s.functionDone(tag, functionRejected, false)
		return
	}
	if at == nil { // the only tasks of a volume that is not open are those on a path whose device was lost
		s.abortSet(way, func() { s.functionDone(tag, functionComplete, false) })
		return
	}
	s.log.Info("tasks cleared", "volume", at.unit.volume, "reset", reset)
	at.unit.clear(s, at.nexus, reset, func(err error) { s.functionDone(tag, functionResponse(err != nil), false) })
}

func functionResponse(failed bool) byte {
	if failed {
		return functionRejected
	}
	return functionComplete
}

// mayDisturb reports whether the path's initiator may end the tasks of others. It may not if it has
// only read access, or means another volume.
func (p *path) mayDisturb() bool { return !p.replaced.Load() && !p.lun.Observer }

// isOpenElsewhere reports whether other sessions may have tasks at the volume of an unopened path.
func (p *path) isOpenElsewhere() bool { return p.lun.Standby || p.sess.srv.isOpen(p.lun.Volume) }

// clear ends all tasks of a logical unit, resets it or notifies the other nexuses, and calls done.
// by and from are nil for a relayed request.
func (u *unit) clear(by *session, from *scsi.Nexus, reset bool, done func(error)) {
	finish := func(err error) {
		switch {
		case err != nil:
		case reset:
			u.lu.Reset()
		default:
			u.lu.Cleared(from)
		}
		done(err)
	}
	g := newCountdown(func() {
		if u.standIn != nil {
			u.standIn.clear(reset, finish)
		} else {
			finish(nil)
		}
	})
	u.abortCounted(g, by)
	g.done()
}

// resetTarget resets the logical units that the initiator may disturb. A cold reset also ends the
// target's sessions, but only the sender's if host groups separate the initiators.
func (s *session) resetTarget(tag uint32, cold bool) {
	s.log.Info("target reset", "cold", cold)
	var failed atomic.Bool
	g := newCountdown(func() {
		s.functionDone(tag, functionResponse(failed.Load()), cold)
		if cold && len(s.target.info.Load().HostGroups) == 0 {
			s.target.each(func(x *session) {
				if x != s {
					x.kill()
				}
			})
		}
	})
	s.abortCounted(g) // also tasks of LUNs that were removed
	units, complete := s.unitsToReset()
	failed.Store(!complete)
	for _, u := range units {
		g.add()
		u.clear(s, nil, true, func(err error) {
			failed.CompareAndSwap(false, err != nil)
			g.done()
		})
	}
	g.done()
}

// unitsToReset returns the units of the LUNs that the initiator may disturb, including those that
// only other sessions have open. complete is false if the owner of one is out of reach.
func (s *session) unitsToReset() (units []*unit, complete bool) {
	complete = true
	volumes := map[string]bool{}
	for _, p := range s.paths {
		switch at := p.openLUN.Load(); {
		case !p.mayDisturb():
		case !p.lun.Standby:
			volumes[p.lun.Volume] = true
		case at != nil:
			units = append(units, at.unit)
		default:
			complete = false
		}
	}
	for u := range s.target.units() {
		if volumes[u.volume] && u.standIn == nil {
			units = append(units, u)
		}
	}
	return units, complete
}
