package wire

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// confirmWait is how long the server holds back a Hello or OpFence while it waits for the metadata
	// servers' answer. It is well below the time that clients allow for a Hello. After it, the server
	// answers NotAdmitted, and the client asks again.
	confirmWait = 200 * time.Millisecond
	// maxConfirmWait limits the longer wait for a leader whose answers have been slow. Each retry asks
	// a new question, so none would ever succeed within confirmWait.
	maxConfirmWait = 2 * time.Second
)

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

	timed   uint64 // the question whose answer is being timed; 0: none
	askedAt time.Time
	latency time.Duration // of the last timed answer
}

const (
	never  = 0
	always = math.MaxUint64
)

func (s *confirmation) set(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.confirmed.Store(n)
	if s.timed != 0 && n >= s.timed {
		s.timed, s.latency = 0, time.Since(s.askedAt)
	}
	if s.news != nil {
		close(s.news)
		s.news = nil
	}
}

// covers tells whether the question was confirmed.
func (s *confirmation) covers(question uint64) bool { return s.confirmed.Load() >= question }

// patience returns how long to wait for the answer to a question, and times that answer.
func (s *confirmation) patience(question uint64) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.timed == 0 && !s.covers(question) {
		s.timed, s.askedAt = question, time.Now()
	}
	return max(confirmWait, 2*s.latency)
}

// await waits up to a limit until the question is confirmed, and reports whether it was. It does
// not wait if the server is not admitted.
func (s *confirmation) await(question uint64, limit time.Duration) bool {
	if s.covers(question) {
		return true
	}
	t := time.NewTimer(min(s.patience(question), limit))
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
