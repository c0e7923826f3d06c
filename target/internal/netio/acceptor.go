package netio

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"pstorage/cs/wire/polling"
	"pstorage/internal/openfiles"
	"pstorage/internal/retry"
)

// ErrClosed is returned by Serve after Stop.
var ErrClosed = errors.New("server closed")

// Acceptor accepts the connections of a server. Set its exported fields before the first Serve.
type Acceptor struct {
	// Connections is how many connections may be open. Further ones are closed at once.
	Connections int
	// Logins is how many of them may be in the login phase. A further one displaces the oldest,
	// because the newest may be a proper login.
	Logins int
	// Anonymous is the same limit for those that have called StaysAnonymous.
	Anonymous int
	// Handle serves a connection on its own goroutine. The connection is closed afterwards.
	Handle func(net.Conn)
	// Refused is called for each connection that is closed because of a limit.
	Refused func()
	Log     *slog.Logger

	mu        sync.Mutex
	stopped   bool
	listeners map[net.Listener]context.CancelFunc
	conns     map[net.Conn]struct{}
	pending   connQueue // in the login phase
	expected  int       // logins beyond Logins
	anonymous connQueue
	handlers  sync.WaitGroup
}

// Serve accepts connections until Stop, and then returns ErrClosed. It closes the listener.
func (a *Acceptor) Serve(l net.Listener) error {
	ctx := a.addListener(l)
	defer a.removeListener(l)
	guarded := openfiles.Guard(l, a.Log)
	for backoff := retry.NewBackoff(5*time.Millisecond, time.Second); ctx.Err() == nil; {
		switch c, err := guarded.Accept(); {
		case err == nil:
			backoff.Reset()
			a.start(polling.Take(c))
		case ctx.Err() != nil:
		case errors.Is(err, net.ErrClosed):
			return err
		default: // such as a connection that is closed already
			wait := backoff.NextBackOff()
			a.Log.Warn("accept failed", "err", err, "retry", wait)
			retry.Wait(ctx.Done(), wait)
		}
	}
	return ErrClosed
}

// addListener returns a context that ends with Stop.
func (a *Acceptor) addListener(l net.Listener) context.Context {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.listeners == nil {
		a.listeners, a.conns = map[net.Listener]context.CancelFunc{}, map[net.Conn]struct{}{}
	}
	ctx, cancel := context.WithCancel(context.Background())
	if a.listeners[l] = cancel; a.stopped {
		cancel()
	}
	return ctx
}

func (a *Acceptor) removeListener(l net.Listener) {
	l.Close()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.listeners[l]()
	delete(a.listeners, l)
}

func (a *Acceptor) start(c net.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.stopped || len(a.conns) >= a.Connections {
		a.Refused()
		c.Close()
		return
	}
	a.conns[c] = struct{}{}
	a.pending.add(c, a.Logins+a.expected, a.Refused)
	a.handlers.Go(func() {
		a.Handle(c)
		c.Close()
		a.mu.Lock()
		defer a.mu.Unlock()
		a.pending.remove(c)
		a.anonymous.remove(c)
		delete(a.conns, c)
	})
}

// Expect changes the limit of logins by the number of connections that a client has announced.
func (a *Acceptor) Expect(more int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.expected += more
}

// LoggedIn ends a connection's login phase.
func (a *Acceptor) LoggedIn(c net.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.pending.remove(c)
}

// StaysAnonymous ends the login phase of a connection whose peer never authenticates.
func (a *Acceptor) StaysAnonymous(c net.Conn) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.pending.remove(c) {
		a.anonymous.add(c, a.Anonymous, a.Refused)
	}
}

// connQueue holds connections, oldest first.
type connQueue []net.Conn

// add closes the oldest connection if the new one exceeds the limit.
func (q *connQueue) add(c net.Conn, limit int, displaced func()) {
	if *q = append(*q, c); len(*q) > limit {
		displaced()
		(*q)[0].Close()
		*q = slices.Delete(*q, 0, 1)
	}
}

func (q *connQueue) remove(c net.Conn) (found bool) {
	i := slices.Index(*q, c)
	if i >= 0 {
		*q = slices.Delete(*q, i, i+1)
	}
	return i >= 0
}

// Stop closes the listeners, and leaves the connections open.
func (a *Acceptor) Stop() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.stopped = true
	for l, cancel := range a.listeners {
		cancel()
		l.Close()
	}
}

// Wait calls first, and then waits until all connections are handled. If ctx ends before that, it
// closes them and returns, while the rest continues in the background. Call it after Stop.
func (a *Acceptor) Wait(ctx context.Context, first func()) error {
	done := make(chan struct{})
	go func() {
		first()
		a.handlers.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for c := range a.conns {
		c.Close()
	}
	return ctx.Err()
}
