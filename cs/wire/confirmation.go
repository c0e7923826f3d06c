package wire

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

// confirmWait is how long the server holds back a Hello or OpFence while it waits for the metadata
// servers' answer. It is well below the time that clients allow for a Hello. After it, the server
// answers NotAdmitted, and the client asks again.
const confirmWait = 200 * time.Millisecond

// errUnconfirmed becomes the status NotAdmitted.
var errUnconfirmed = errors.New("wire: the metadata servers have not confirmed that this server is up to date")

// confirmation records up to which question the metadata servers have confirmed that the server is
// current (R6revert). Questions have rising numbers. Each session begins with a question, and is
// served once that is confirmed, also while the metadata servers are away later. So a request costs
// only one comparison.
type confirmation struct {
	confirmed atomic.Uint64 // 0: the server is not admitted; always: it need not ask

	mu   sync.Mutex
	news chan struct{} // closed, and replaced, with each change of confirmed; nil: no goroutine waits
}

const (
	never  = 0
	always = math.MaxUint64
)

func (s *confirmation) set(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed.Store(n)
	if s.news != nil {
		close(s.news)
		s.news = nil
	}
}

// covers tells whether the question was confirmed.
func (s *confirmation) covers(question uint64) bool { return s.confirmed.Load() >= question }

// await waits for a short time until the question is confirmed, and tells whether it was. It does
// not wait if the server is not admitted.
func (s *confirmation) await(question uint64) bool {
	if s.covers(question) {
		return true
	}
	t := time.NewTimer(confirmWait)
	defer t.Stop()
	for {
		s.mu.Lock()
		confirmed := s.confirmed.Load()
		if s.news == nil {
			s.news = make(chan struct{})
		}
		news := s.news
		s.mu.Unlock()
		if confirmed >= question || confirmed == never {
			return confirmed >= question
		}
		select {
		case <-news:
		case <-t.C:
			return false
		}
	}
}

// Admit sets whether the server serves requests, regardless of questions.
func (s *Server) Admit(yes bool) {
	if yes {
		s.confirmation.set(always)
	} else {
		s.confirmation.set(never)
	}
}

// Confirm lets the server serve all sessions that began with this question of ServerConfig.Ask, or
// with an earlier one.
func (s *Server) Confirm(question uint64) { s.confirmation.set(question) }

// ask sends a question to the metadata servers, and returns its number.
func (s *Server) ask() uint64 {
	if s.cfg.Ask == nil {
		return 1
	}
	return s.cfg.Ask()
}
