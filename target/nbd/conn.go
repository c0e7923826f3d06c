package nbd

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"syscall"

	"pstorage/blockstore/block"
	"pstorage/cs/wire/handoff"
)

// conn is a connection in the transmission phase.
type conn struct {
	features
	server  *Server
	export  *export
	device  block.Device
	about   []metaContext
	link    link
	account *account
	claim   *connClaim
	named   bool // it has an identity: its client sends unanswered requests again on other connections
	ctx     context.Context
	cancel  context.CancelFunc

	pool     handoff.Team // reads the connection
	receiver              // used by the goroutine that reads

	mu       sync.Mutex
	changed  sync.Cond  // requests completed, replies sent, or broken
	inflight int        // requests that were read and not completed
	returned []*request // completed requests, which the receiver may use again
	late     bool       // a request was completed after RequestTime
	tasks    []*request // requests that would make the receiver wait
	running  bool       // a goroutine executes them
	corked   bool       // the receiver is at work, and will send what is completed meanwhile
	sending  bool       // the token: a goroutine is sending
	broken   bool       // the link is closed
	cause    error      // why
	queue    []piece    // replies to send
	queued   int        // bytes in it
	counters counters
	// sentEarlyByte: the first byte of the next reply has been sent already (earlybyte.go).
	sentEarlyByte bool

	outbox // used by the goroutine that holds the token

	nc   net.Conn
	left atomic.Bool // its socket was duplicated

	lostWrites  atomic.Bool // ended because the volume has lost writes
	ending      atomic.Bool // nothing more is received
	interrupted atomic.Bool // the server waits for its end
	presence    presence

	// Since when the sender, and the receiver in the middle of a request, have waited for the client;
	// 0: they do not wait.
	sendStalled, readStalled atomic.Int64
}

func newConn(s *Server, e *export, t features, d block.Device, l link) *conn {
	c := &conn{features: t, server: s, export: e, device: d, link: l}
	c.account = newAccount(s.memory, &e.memory, s.limits.ConnectionBytes)
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.changed.L = &c.mu
	c.sendBlockedFunc = c.sendBlocked
	l.onWait(c.flush)
	return c
}

// serve answers requests until the connection ends, and then waits until the device has completed
// them. The error says why the connection has ended; nil: the client has disconnected.
func (c *conn) serve() error {
	err := c.receive()
	c.presence.hungUp.Store(errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.ETIMEDOUT))
	c.ending.Store(true)
	c.link.limitWrite(c.server.limits.Drain) // otherwise awaitDevice could wait for a client that reads no replies
	c.awaitDevice()
	c.link.limitWrite(c.server.limits.Drain)
	c.awaitSent()
	c.fail(err)
	c.dropReceived()
	return c.endCause()
}

// endForLostWrites ends the connection after the requests that were read are answered. The protocol
// has no other way to tell the client that writes which were not flushed are lost.
func (c *conn) endForLostWrites() {
	c.lostWrites.Store(true)
	c.interrupt()
}

// interrupt ends the connection after the requests that were read are answered. The receiver may
// first have to wait until the client reads replies, so that time is limited too.
func (c *conn) interrupt() {
	c.interrupted.Store(true)
	c.ending.Store(true)
	c.link.interrupt()
	c.link.limitWrite(c.server.limits.Drain)
}

// awaitDevice waits until every request was completed.
func (c *conn) awaitDevice() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.inflight > 0 {
		c.changed.Wait()
	}
}

// awaitSent waits until the replies are sent, or cannot be sent any more. It drops the rest.
func (c *conn) awaitSent() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.sending {
		c.changed.Wait()
	}
	releasePieces(c.queue)
	c.queue = nil
}

// fail ends the connection at once. Only the first cause is recorded.
func (c *conn) fail(err error) {
	c.mu.Lock()
	first := !c.broken
	if first {
		c.broken, c.cause = true, err
	}
	c.changed.Broadcast()
	c.mu.Unlock()
	if first {
		c.link.close()
		c.account.end()
		c.cancel()
	}
}

func (c *conn) endCause() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if errors.Is(c.cause, errDisconnect) || errors.Is(c.cause, io.EOF) {
		return nil
	}
	return c.cause
}

// stuck reports whether the client has not moved a byte that the connection waits for, for longer
// than limit (nanoseconds).
func (c *conn) stuck(now, limit int64) bool {
	for _, since := range [...]int64{c.sendStalled.Load(), c.readStalled.Load()} {
		if since != 0 && now-since > limit {
			return true
		}
	}
	return false
}
