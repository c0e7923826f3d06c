package blockstore

import (
	"log/slog"
	"sync"
	"time"
)

// warnInterval is how often the same warning is logged, as the client retries many times a minute.
const warnInterval = 10 * time.Second

// warner logs warnings that may repeat.
type warner struct {
	mu   sync.Mutex
	last map[string]time.Time
}

func (w *warner) warn(log *slog.Logger, msg string, args ...any) {
	w.mu.Lock()
	again := time.Since(w.last[msg]) < warnInterval
	if !again {
		if w.last == nil {
			w.last = map[string]time.Time{}
		}
		w.last[msg] = time.Now()
	}
	w.mu.Unlock()
	if !again {
		log.Warn(msg, args...)
	}
}
