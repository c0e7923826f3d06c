package transport

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"
)

// refusalPause is between two refusals that are logged.
const refusalPause = time.Second

// Refusals logs who was refused and why, but not as often as somebody may cause it.
type Refusals struct {
	Log  *slog.Logger
	Told func(who net.Addr, why error) // hears of the refusals that are logged; may be nil

	mu     sync.Mutex
	last   time.Time
	unsaid int
}

// Say logs a refusal, and how many were not logged since the last one.
func (c *Refusals) Say(what string, who net.Addr, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, net.ErrClosed) { // somebody looks whether the port is open; or it is over here
		return
	}
	c.mu.Lock()
	now := time.Now()
	if now.Sub(c.last) < refusalPause {
		c.unsaid++
		c.mu.Unlock()
		return
	}
	unsaid := c.unsaid
	c.last, c.unsaid = now, 0
	c.mu.Unlock()
	c.Log.Warn(what, "from", who, "reason", err, "unsaid", unsaid)
	if c.Told != nil {
		c.Told(who, err)
	}
}
