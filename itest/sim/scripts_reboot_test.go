package sim

import (
	"errors"
	"testing"
	"time"
)

// flushedWithoutOne: a server loses power before a flush, and the other one after it. If both were
// still members, either could become the source.
func flushedWithoutOne(s *stage) {
	v := s.volumes[1]
	a := s.open(v, nil)
	a.does(a.writes(0, few...))
	m := s.members(v, 0)
	s.kill(m[0], true)
	time.Sleep(inactive)
	a.does(a.flush)
	s.kill(m[1], true)
	time.Sleep(inactive)
	s.need(errors.Join(m[0].back(), m[1].back()))
}

// missedWhileClean: a server with a clean replica misses a write that keeps the block's checksum.
func missedWhileClean(s *stage) {
	v := s.volumes[0]
	a := s.open(v, nil)
	a.does(func() { a.putValue(recurringValues[1], 0, blockSectors) })
	a.closes()
	last := s.members(v, 0)[2]
	b := s.open(v, nil)
	s.lacks(last)
	b.does(func() { b.putValue(recurringValues[2], 0, blockSectors) })
	s.need(last.back())
	s.until("it is in sync", func() bool { return s.isMember(v, 0, last) })
	b.closes()
}

// slowVerification is how long restartUnverified delays the verification.
const slowVerification = 15 * time.Second

// restartUnverified restarts servers, whose replicas then stay unverified for a while.
func (s *stage) restartUnverified(servers []*chunkServer, power ...bool) {
	for i, c := range servers {
		s.kill(c, power[i])
	}
	for _, c := range servers {
		c.scans.duration.Store(int64(slowVerification))
		s.need(c.back())
	}
	time.Sleep(inactive)
	for _, c := range servers {
		c.scans.duration.Store(0)
	}
}

// flushedBeforeVerification: a flush meets unverified replicas, which then lose power. Only those
// that did not lose it the first time have the writes.
func flushedBeforeVerification(power ...bool) func(*stage) {
	return func(s *stage) {
		s.bypass.Store(new(true))
		v := s.volumes[1]
		a := s.open(v, nil)
		a.does(a.writes(0, few...), a.flush, a.writes(0, few...))
		m := s.members(v, 0)
		s.restartUnverified(m, power...)
		a.does(a.flush)
		for _, c := range m {
			c.disk.Kill() // at once, so that neither finishes the verification
		}
		s.kill(m[0], true)
		s.kill(m[1], true)
		s.need(errors.Join(m[0].back(), m[1].back()))
		a.does(a.reads(0, few...))
	}
}

func TestAFlushBeforeTheVerificationKeepsItsPromise(t *testing.T) {
	for _, power := range []bool{false, true} {
		playWithoutFindings(t, 1, flushedBeforeVerification(power, power))
	}
}

func TestOnlyTheFlushesOfUsersPassUnverifiedReplicas(t *testing.T) {
	for _, power := range []bool{false, true} {
		withLargeVolume(t, 1, func(l *largeVolume) {
			l.holder.dies(true)
			l.restartUnverified(l.members(l.v, 0), power, power, power)
			l.reopen()
			if l.flush(); l.verified() > 0 {
				l.t.Error("the flush has waited for the verification")
			}
			if l.holder.closes(); l.verified() == 0 {
				l.t.Error("the volume was closed as clean before the verification")
			}
		})
	}
}
