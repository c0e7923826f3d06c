package sim

import (
	"errors"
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
