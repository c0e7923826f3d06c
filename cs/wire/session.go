package wire

import (
	"cmp"
	"sync"
)

// sessions has the newest session of each client (R2session).
type sessions struct {
	mu   sync.Mutex
	live map[[16]byte]*serverConn
}

// enter makes sc its client's session, unless the client has one that is at least as new. It
// returns the session that sc replaces. sc must apply nothing before sc.before has ended. That is
// the replaced session or, if that one has not begun yet, the session that it waits for. The
// replaced session stops waiting, so a client may open new sessions again and again while a disk
// does not answer.
func (s *sessions) enter(sc *serverConn) (old *serverConn, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	old = s.live[sc.hello.Client]
	if old != nil && !sc.hello.newer(&old.hello) {
		return nil, false
	}
	if old != nil {
		sc.before = cmp.Or(old.before, old)
		close(old.replaced)
	}
	if s.live == nil {
		s.live = make(map[[16]byte]*serverConn)
	}
	s.live[sc.hello.Client] = sc
	return old, true
}

// begin records that sc.before has ended. It reports whether sc is still its client's session.
func (s *sessions) begin(sc *serverConn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	sc.before = nil
	return s.live[sc.hello.Client] == sc
}

// join adds a further connection to a session that has begun and not ended. Half of the server's
// connections are reserved for new sessions.
func (s *sessions) join(sc *serverConn) Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := s.live[sc.hello.Client]
	switch {
	case first == nil || first.hello.newer(&sc.hello) || sc.hello.newer(&first.hello) || first.before != nil || first.ended.Load():
		return SessionOver
	case 1+len(first.joined) == maxSessionConns || 2*int(sc.srv.stats.Conns.Load()) > sc.srv.cfg.MaxConns:
		return Forbidden
	}
	first.joined = append(first.joined, sc)
	return OK
}

// endJoined ends the further connections of a session that has ended, and waits until none of them
// changes data.
func (s *sessions) endJoined(first *serverConn) {
	s.mu.Lock()
	joined := first.joined
	s.mu.Unlock()
	for _, sc := range joined {
		sc.end()
	}
	for _, sc := range joined {
		<-sc.writesDone
	}
}

// leave removes sc, of which no request is being applied any more.
func (s *sessions) leave(sc *serverConn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.live[sc.hello.Client] == sc {
		delete(s.live, sc.hello.Client)
	}
}
