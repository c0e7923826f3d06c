package iscsi

import "time"

// An initiator that is silent for pingAfter gets a ping. If it stays silent until giveUpTimeout,
// its session ends.
const (
	pingAfter     = 30 * time.Second
	giveUpTimeout = 60 * time.Second
	tickInterval  = 10 * time.Second
	// dataTimeout is how long an initiator may take to send data that it has announced.
	dataTimeout = 60 * time.Second
)

// keepAliveTimes are the times of a session that correspond to pingAfter, giveUpTimeout and
// tickInterval.
type keepAliveTimes struct{ ping, giveUp, tick time.Duration }

// times returns shorter times for a spanning target, which fails over only after its owner has lost
// all sessions. Its initiators have other paths.
func (s *session) times() keepAliveTimes {
	if s.target != nil && s.target.info.Load().Spanning {
		return keepAliveTimes{4 * time.Second, 12 * time.Second, 2 * time.Second}
	}
	return keepAliveTimes{pingAfter, giveUpTimeout, tickInterval}
}

// elapsed returns the session's age at a time, in nanoseconds. Changes of the wall clock do not
// affect it.
func (s *session) elapsed(now time.Time) int64 { return int64(now.Sub(s.since)) }

// keepAlive checks the session at intervals, until stopKeepAlive.
func (s *session) keepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticking = true
	s.ticker = time.AfterFunc(s.times().tick, s.tickAgain)
}

func (s *session) stopKeepAlive() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ticking = false
	s.ticker.Stop()
}

func (s *session) tickAgain() {
	s.tick()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ticking {
		s.ticker.Reset(s.times().tick)
	}
}

func (s *session) tick() {
	now, times := s.now(), s.times()
	silent := time.Duration(s.elapsed(now) - s.lastSeen.Load())
	switch {
	case silent >= times.giveUp:
		s.log.Warn("session timed out", "err", errSilent, "silent", silent)
		s.kill()
	case s.stalled(now):
		s.log.Warn("session timed out", "err", errStalled)
		s.kill()
	case silent >= times.ping:
		s.ping()
	}
}

// stalled reports whether the initiator has let a task wait too long for its data.
func (s *session) stalled(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, t := range s.tasks {
		if t.receiving() && s.elapsed(now)-t.lastData.Load() > int64(dataTimeout) && !t.want {
			return true
		}
	}
	return false
}

// ping sends a NOP-In that the initiator has to answer.
func (s *session) ping() {
	s.mu.Lock()
	c := s.control(opNopIn)
	c.counts = false
	h := c.head()
	h.put(16, reservedTag)
	h.put(20, pingTag)
	s.send(c)
	s.mu.Unlock()
	s.flush()
}

// pingTag is the target transfer tag of the target's pings.
const pingTag = 0x70696e67
