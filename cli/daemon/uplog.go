package daemon

import (
	"context"
	"log/slog"
	"os"
	"sync"
	"time"
)

const (
	// upLogName is the log of up in its data directory.
	upLogName = "up.log"
	// maxLogSize is the size at which a log file is rotated.
	maxLogSize = 8 << 20
	// repeatInterval is the minimum time between two identical messages on the terminal.
	repeatInterval = 10 * time.Minute
)

// logFile appends to a file. When the file would exceed its limit, it replaces PATH.1, so the two
// never take more than twice the limit.
type logFile struct {
	path  string
	limit int64
	mu    sync.Mutex
}

// Write implements io.Writer. It opens the file each time, so the log can be deleted at any time.
func (l *logFile) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if info, err := os.Stat(l.path); err == nil && info.Size()+int64(len(p)) > l.limit {
		if err := os.Rename(l.path, l.path+".1"); err != nil {
			return 0, err
		}
	}
	f, err := os.OpenFile(l.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Write(p)
}

// withoutRepeats drops records whose message was handled within repeatInterval. The servers of one
// process tend to report the same problem together.
type withoutRepeats struct {
	slog.Handler
	seen *seenMessages
}

type seenMessages struct {
	mu   sync.Mutex
	last map[string]time.Time
}

func newWithoutRepeats(h slog.Handler) slog.Handler {
	return withoutRepeats{h, &seenMessages{last: map[string]time.Time{}}}
}

// isNew records a message, and reports whether it is not a repeat.
func (s *seenMessages) isNew(message string, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for old, at := range s.last {
		if now.Sub(at) >= repeatInterval {
			delete(s.last, old)
		}
	}
	if _, repeated := s.last[message]; repeated {
		return false
	}
	s.last[message] = now
	return true
}

// Handle implements slog.Handler.
func (h withoutRepeats) Handle(ctx context.Context, r slog.Record) error {
	if !h.seen.isNew(r.Message, r.Time) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}

// WithAttrs implements slog.Handler.
func (h withoutRepeats) WithAttrs(attrs []slog.Attr) slog.Handler {
	return withoutRepeats{h.Handler.WithAttrs(attrs), h.seen}
}

// WithGroup implements slog.Handler.
func (h withoutRepeats) WithGroup(name string) slog.Handler {
	return withoutRepeats{h.Handler.WithGroup(name), h.seen}
}
