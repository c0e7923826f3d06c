package vhost

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
	"pstorage/internal/process"
	"pstorage/internal/retry"
)

const (
	// checkInterval is how often a connection checks the volume's size and its peer.
	checkInterval = 500 * time.Millisecond
	// shutdownGrace is how long a connection that the server closes continues to answer requests.
	// The next process repeats the rest.
	shutdownGrace = time.Second
	// sendTimeout ends a connection whose hypervisor does not read replies.
	sendTimeout = 30 * time.Second
	// handshakeTimeout is after what time a connection without a handshake is reported.
	handshakeTimeout = 5 * time.Second
)

var errShutdown = errors.New("the socket was closed")

// session is the connection of one hypervisor.
type session struct {
	socket *Socket
	conn   *net.UnixConn
	volume volume
	budget budget

	ctx    context.Context // ends with the session
	cancel context.CancelCauseFunc
	done   chan struct{} // closed when no request is in flight any more

	features atomic.Uint64 // of virtio, as the guest has accepted them
	ended    atomic.Bool   // shared memory must not be touched
	closing  atomic.Bool   // the server is closing the connection
	starved  atomic.Bool   // a worker waits for the budget
	draining atomic.Bool   // drained is awaited
	drained  chan struct{} // a queue has become idle

	connected      time.Time
	negotiated     atomic.Bool // the hypervisor has done the handshake
	offered        bool        // the device's features have been sent; used only by the goroutine that reads messages
	ownerFirst     bool        // setOwner came before the features; used like offered
	reportedSilent bool        // used only by check

	mu        sync.RWMutex // held for reading to access shared memory, and for writing to remap it
	memory    memory
	dirty     dirtyLog
	inflight  inflight
	queues    []*queue // only the goroutine that reads messages changes the list
	running   int      // queues that have a worker
	channel   int      // descriptor of the back-end channel; -1: none
	knownSize int64    // the size that the hypervisor knows; 0: not known here
	announced int64    // the size that the last configuration change was sent for
}

func newSession(k *Socket, conn *net.UnixConn) *session {
	s := &session{socket: k, conn: conn, channel: -1, connected: time.Now(), done: make(chan struct{}), drained: make(chan struct{}, 1)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.budget.total = &k.server.bytes
	s.volume = volume{socket: k, pid: process.Peer(s.conn), tried: make(chan struct{}), wake: make(chan struct{}, 1), opened: s.saveHeader}
	return s
}

// serve serves the connection, and returns why it has ended, or nil if the hypervisor has left. It
// opens the volume after the predecessors are done, so that their writes cannot overtake its own.
func (s *session) serve(predecessors []*session) error {
	var h *handle
	var background sync.WaitGroup
	background.Go(func() {
		for _, p := range predecessors {
			<-p.done
		}
		h = s.volume.run(s.ctx)
	})
	background.Go(func() { retry.Every(s.ctx.Done(), checkInterval, nil, s.check) })
	err := s.readMessages()
	if s.closing.Load() {
		err = errShutdown
		s.drainAll(s.ctx.Done())
	}
	s.fail(err)
	s.drainAll(nil)
	if background.Wait(); h != nil {
		s.volume.close(h)
	}
	s.free()
	close(s.done)
	if err = context.Cause(s.ctx); errors.Is(err, io.EOF) || errors.Is(err, unix.ECONNRESET) || errors.Is(err, errShutdown) {
		return nil
	}
	return err
}

// fail ends the session. Only the first cause is recorded.
func (s *session) fail(cause error) {
	s.ended.Store(true)
	s.cancel(cause)
	_ = s.conn.SetDeadline(time.Unix(1, 0)) // fails only after the end
}

// shutdown ends the session after its requests are answered, or after shutdownGrace.
func (s *session) shutdown() {
	s.closing.Store(true)
	_ = s.conn.SetReadDeadline(time.Unix(1, 0)) // fails only after the end
	time.AfterFunc(shutdownGrace, func() { s.fail(errShutdown) })
}

func (s *session) free() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, q := range s.queues {
		q.closeKick()
		closeFiles(q.call, q.alarm)
	}
	closeFiles(s.channel)
	s.memory.clear()
	s.dirty.unmap()
	s.inflight.unmap()
	_ = s.conn.Close() // replies are not buffered
}

// access calls f, which may use shared memory. It reports false if the session has ended before f
// or because of it.
func (s *session) access(f func()) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.guard(func() error { f(); return nil }) == nil
}

// change calls f, which may also change what session.mu guards. An error ends the session.
func (s *session) change(f func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.guard(f)
}

func (s *session) guard(f func() error) error {
	if s.ended.Load() {
		return errShutdown
	}
	err := guarded(f)
	if err != nil {
		s.fail(err)
	}
	return err
}

func (s *session) has(feature uint64) bool { return s.features.Load()&feature != 0 }

// writeFlags returns the flags of a request that changes data.
func (s *session) writeFlags() (flags block.Flags) {
	if !s.has(featureFlush) { // such a guest expects a write-through disk
		flags |= block.FUA
	}
	if s.socket.server.waitForSpace {
		flags |= block.RetriesNoSpace
	}
	return flags
}

// release returns memory to the budget, and wakes the workers that may wait for it.
func (s *session) release(n int64) {
	s.budget.release(n)
	if s.starved.Load() && s.starved.Swap(false) {
		s.mu.RLock()
		defer s.mu.RUnlock()
		for _, q := range s.queues {
			retry.Wake(q.wake)
		}
	}
}

// peerClosed reports whether the hypervisor has closed the connection.
func (s *session) peerClosed() bool {
	closed := true
	if raw, err := s.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { // fails if the connection is closed here
			fds := []unix.PollFd{{Fd: int32(fd)}}
			_, _ = unix.Poll(fds, 0) // leaves no events if it fails
			closed = fds[0].Revents&unix.POLLHUP != 0
		})
	}
	return closed
}

// check does the periodic work. It also notices a hypervisor that dies while a queue drains.
func (s *session) check() {
	if s.peerClosed() {
		s.fail(io.EOF)
	}
	size := s.volume.size()
	_ = s.change(func() error { s.announceSize(size); s.expireSlots(); return nil }) // an error has ended the session
	if !s.reportedSilent && s.silent() {
		s.reportedSilent = true
		s.socket.warn("vhost: " + s.socket.silentProblem())
	}
}

// silent reports whether the hypervisor has reconnected without a handshake (control.go).
func (s *session) silent() bool {
	return !s.negotiated.Load() && time.Since(s.connected) > handshakeTimeout
}

// saveHeader reconciles the header of the inflight region with what this connection knows.
func (s *session) saveHeader() {
	_ = s.change(func() error { s.mergeHeader(); return nil }) // an error has ended the session
}

// mergeHeader is saveHeader for a caller within change.
func (s *session) mergeHeader() {
	size, id := s.inflight.header()
	if s.knownSize == 0 {
		s.knownSize = size
	}
	s.inflight.setHeader(s.knownSize, s.volume.expect(id))
}
