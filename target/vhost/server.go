package vhost

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"pstorage/blockstore/block"
)

const (
	// acceptPause is the pause after a failure to accept, as when no descriptor is left.
	acceptPause = 100 * time.Millisecond
	// warnInterval is the minimum time between two warnings of a socket with the same text.
	warnInterval = 10 * time.Second
)

// Config configures a Server.
type Config struct {
	Logger   *slog.Logger          // nil: nothing is logged
	Registry prometheus.Registerer // nil: no metrics
	// WaitForSpace has writes wait without a limit while the cluster is full.
	WaitForSpace bool
}

// Export describes the disk behind a socket.
type Export struct {
	Name     string // for logs and metrics
	ReadOnly bool
	// MemorySlots lets QEMU use more than 8 memory regions, but not survive a silent reconnection.
	MemorySlots bool
	// Open opens the volume for one connection, and again whenever its lease was lost. The guest's
	// requests fail while it returns block.ErrNotFound, block.ErrDetached or ErrDenied. They wait
	// while it returns any other error. pid is the hypervisor's process ID, or 0 if it is unknown.
	Open func(ctx context.Context, pid int) (block.Device, block.VolumeInfo, error)
}

// Server has the limits and metrics that the sockets of a process share.
type Server struct {
	log          *slog.Logger
	waitForSpace bool
	metrics      *metrics
	connections  atomic.Int64
	bytes        atomic.Int64 // of all budgets
}

// New returns a server without sockets.
func New(cfg Config) *Server {
	s := &Server{log: cfg.Logger, waitForSpace: cfg.WaitForSpace, metrics: newMetrics(cfg.Registry)}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	return s
}

// Socket serves one export. Any process that can connect to it may use the volume.
type Socket struct {
	server   *Server
	export   Export
	listener *net.UnixListener
	log      *slog.Logger
	metrics  *socketMetrics
	serving  sync.WaitGroup
	warned   sync.Map // the time of the last warning, by its text

	slowRefusal atomic.Pointer[time.Time] // when a hypervisor was last refused after a long wait

	mu       sync.Mutex
	sessions map[*session]struct{}
	problem  string // why the last attempt to open the volume has failed
	closed   bool
}

// Serve serves an export on a listener until the returned socket is closed.
func (s *Server) Serve(l *net.UnixListener, e Export) *Socket {
	k := &Socket{server: s, export: e, listener: l, log: s.log.With("volume", e.Name),
		metrics: s.metrics.forSocket(e.Name), sessions: map[*session]struct{}{}}
	k.serving.Go(k.accept)
	return k
}

func (k *Socket) accept() {
	for {
		conn, err := k.listener.AcceptUnix()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			k.warn("vhost: cannot accept a connection", "error", err)
			time.Sleep(acceptPause)
		case !k.admit(conn):
			_ = conn.Close() // nothing was sent
		}
	}
}

// admit starts to serve a connection, unless a limit is reached.
func (k *Socket) admit(conn *net.UnixConn) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.closed {
		return false
	}
	if k.server.connections.Add(1) > maxConnections || len(k.sessions) >= maxSocketConnections {
		k.server.connections.Add(-1)
		k.server.metrics.refused.Inc()
		k.warn("vhost: connection refused because of the limits", "per_socket", maxSocketConnections, "total", maxConnections)
		return false
	}
	var predecessors []*session
	for other := range k.sessions {
		if other.peerClosed() {
			predecessors = append(predecessors, other)
		}
	}
	s := newSession(k, conn)
	k.sessions[s] = struct{}{}
	k.metrics.connections.Inc()
	k.serving.Go(func() { k.serve(s, predecessors) })
	return true
}

func (k *Socket) serve(s *session, predecessors []*session) {
	k.log.Info("vhost: client connected")
	if err := s.serve(predecessors); err != nil {
		k.log.Warn("vhost: connection failed", "error", err)
	} else {
		k.log.Info("vhost: client disconnected")
	}
	k.metrics.connections.Dec()
	k.server.connections.Add(-1)
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.sessions, s)
}

// Status returns the number of connected hypervisors, and any problem, such as the reason why the
// last attempt to open the volume has failed.
func (k *Socket) Status() (connections int, problem string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for s := range k.sessions {
		if !s.peerClosed() {
			connections++
		}
		if s.silent() {
			problem = k.silentProblem()
		}
	}
	return connections, cmp.Or(k.problem, problem)
}

// silentProblem describes a silent reconnection (control.go) and its remedy.
func (k *Socket) silentProblem() string {
	if k.export.MemorySlots {
		return "QEMU reconnected without a handshake, and will not share its memory slots again; restart QEMU"
	}
	return "QEMU reconnected without a handshake; if the guest's disk hangs, pause and resume the guest"
}

// reportOpen records the result of an attempt to open the volume, and logs each new error once.
func (k *Socket) reportOpen(err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err == nil {
		k.problem = ""
	} else if err.Error() != k.problem {
		k.problem = err.Error()
		k.log.Warn("vhost: cannot open the volume", "error", err)
	}
}

func (k *Socket) reportBrokenQueue(index int, cause error) {
	k.metrics.brokenQueues.Inc()
	k.warn("vhost: queue stopped until the guest resets the disk", "queue", index, "error", cause)
}

// reportFailure logs why a request has failed, which its status cannot convey to the guest.
func (k *Socket) reportFailure(r *request) {
	text := "vhost: request failed"
	if errors.Is(r.Err, errUnsupported) || errors.Is(r.Err, block.ErrInvalid) {
		text = "vhost: request refused"
	}
	k.warn(text, "command", commands[r.Op], "offset", r.Offset, "length", r.Length, "error", r.Err)
}

// warn logs a warning that a guest can repeat at will. text must be a constant.
func (k *Socket) warn(text string, args ...any) {
	now := time.Now()
	last, repeated := k.warned.LoadOrStore(text, now)
	if !repeated || now.Sub(last.(time.Time)) >= warnInterval && k.warned.CompareAndSwap(text, last, now) {
		k.log.Warn(text, args...)
	}
}

// Close closes the listener and the connections, and waits until their volumes are closed or ctx
// ends. Guests lose nothing: their unanswered requests are repeated when the hypervisor reconnects.
func (k *Socket) Close(ctx context.Context) error {
	_ = k.listener.Close() // fails only if it is closed already
	k.mu.Lock()
	k.closed = true
	for s := range k.sessions {
		s.shutdown()
	}
	k.mu.Unlock()
	k.server.metrics.forget(k.export.Name)
	done := make(chan struct{})
	go func() {
		k.serving.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
