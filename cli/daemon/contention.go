package daemon

import (
	"net/http"
	"runtime"
	"sync"
	"time"
)

// sampler enables the sampling for a contention profile while requests for it are in progress. A
// request names the duration, as in /debug/pprof/mutex?seconds=10. Otherwise sampling is off.
type sampler struct {
	setRate func(int)
	rate    int

	mu    sync.Mutex
	users int
}

var (
	mutexSampler = sampler{setRate: func(rate int) { runtime.SetMutexProfileFraction(rate) }, rate: 1}
	blockSampler = sampler{setRate: runtime.SetBlockProfileRate, rate: int(10 * time.Microsecond)}
)

func (s *sampler) serve(profile http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.addUsers(1)
		defer s.addUsers(-1)
		profile.ServeHTTP(w, r)
	})
}

func (s *sampler) addUsers(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users += n; s.users > 0 {
		s.setRate(s.rate)
	} else {
		s.setRate(0)
	}
}
