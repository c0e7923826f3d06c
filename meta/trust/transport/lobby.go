package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Limits of a listener.
const (
	// handshakeTimeout is how long a client may take to prove who it is.
	handshakeTimeout = 10 * time.Second
	// maxHalfOpen is how many may be at it at a time.
	maxHalfOpen = 256
	// halfOpenGrace is how long each of them may keep the server waiting, when there are more.
	halfOpenGrace = time.Second
	// moment is how long one that is told to end may take for that, before the next is told.
	moment = 10 * time.Millisecond
)

var errCrowded = errors.New("too many concurrent handshakes; the slowest client was disconnected")

// lobby is where connections are until it is known who they are.
type lobby struct {
	slots chan struct{}

	mu     sync.Mutex
	guests []*guest
}

type guest struct {
	since atomic.Int64            // when it began to keep the server waiting (Unix time, ns); 0: it does not
	end   context.CancelCauseFunc // of its handshake
}

// waits notes whether the server waits for the guest, or has work to do itself. After a restart of
// the server, thousands of clients come at once, and none is to be blamed for that work.
func (g *guest) waits(now bool) {
	if now {
		g.since.Store(time.Now().UnixNano())
	} else {
		g.since.Store(0)
	}
}

func newLobby() *lobby { return &lobby{slots: make(chan struct{}, maxHalfOpen)} }

// enter waits for room, which those have to make who keep the server waiting, if need be. One
// goroutine at a time calls it.
func (l *lobby) enter(ctx context.Context, end context.CancelCauseFunc) *guest {
	for {
		patience := time.NewTimer(l.patience())
		select {
		case l.slots <- struct{}{}:
			patience.Stop()
			return l.add(end)
		case <-ctx.Done():
			patience.Stop()
			return nil
		case <-patience.C:
			l.endSlowest()
		}
	}
}

func (l *lobby) add(end context.CancelCauseFunc) *guest {
	l.mu.Lock()
	defer l.mu.Unlock()
	g := &guest{end: end}
	g.waits(true) // for the first byte
	l.guests = append(l.guests, g)
	return g
}

// patience is how long the slowest may still take. There is always some: one that has just been
// told to end needs a moment for it.
func (l *lobby) patience() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, since := l.slowest()
	if since == 0 {
		return halfOpenGrace
	}
	return max(time.Until(time.Unix(0, since).Add(halfOpenGrace)), moment)
}

// slowest returns the guest that has kept the server waiting for the longest time, and since when;
// 0: there is none.
func (l *lobby) slowest() (at int, since int64) {
	for i, g := range l.guests {
		if began := g.since.Load(); began != 0 && (since == 0 || began < since) {
			at, since = i, began
		}
	}
	return at, since
}

func (l *lobby) endSlowest() {
	l.mu.Lock()
	defer l.mu.Unlock()
	at, since := l.slowest()
	if since != 0 && time.Since(time.Unix(0, since)) >= halfOpenGrace {
		l.guests[at].end(errCrowded)
		l.guests = slices.Delete(l.guests, at, at+1)
	}
}

// known is called when the handshake is over. The guest still has its slot, until somebody takes
// the connection.
func (l *lobby) known(g *guest) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.guests = slices.DeleteFunc(l.guests, func(other *guest) bool { return other == g })
}

func (l *lobby) leave() { <-l.slots }
