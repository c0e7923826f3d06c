package transport

import (
	"errors"
	"log/slog"
	"sync"

	"pstorage/internal/openfiles"
)

// ErrFull: a server has as many connections as it can take.
var ErrFull = errors.New("the server has reached its connection limit")

// least is how many connections a server takes, whatever the process may open.
const least = 64

// Fitting returns how many connections a server can take, if each needs some files, and it opens
// others besides: the most that are given, or fewer if the process may not open so many files.
func Fitting(limit, each, others int, log *slog.Logger) int {
	files := uint64(openfiles.Limit())
	fit := fitting(limit, each, others, files)
	if fit < limit {
		log.Info("connection limit lowered to fit the open file limit", "connections", fit, "usual", limit,
			"files", files, "needed", limit*each+others)
	}
	return fit
}

func fitting(limit, each, others int, files uint64) int {
	if files >= uint64(limit*each+others) {
		return limit
	}
	return max((int(files)-others)/each, least)
}

// Limit sets how many connections may be open at a time that Accept returns. Whoever makes a
// further one is told so. Machines that join do not count.
func (l *Listener) Limit(limit int) { l.limit.Store(int64(limit)) }

// take counts a connection until it is closed, if there is room for it.
func (l *Listener) take(c *Conn) error {
	limit := l.limit.Load()
	if taken := l.taken.Add(1); limit > 0 && taken > limit {
		l.taken.Add(-1)
		return ErrFull
	}
	c.left = sync.OnceFunc(func() { l.taken.Add(-1) })
	return nil
}
