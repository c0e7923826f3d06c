package nbd

import (
	"errors"
	"syscall"
)

// maxSendRounds is how often the goroutine of a completer continues to send what others queue
// meanwhile. Then it leaves that to a goroutine of the connection, as it has other work to do.
const maxSendRounds = 4

// piece is a run of adjacent replies to send. It takes over their references to the buffer. A piece
// without references has memory of its own.
type piece struct {
	buffer   *buffer
	from, to int
	refs     int32
}

func (p *piece) bytes() []byte { return p.buffer.data[p.from:p.to] }

func releasePieces(pieces []piece) {
	for i := range pieces {
		if p := &pieces[i]; p.refs > 0 {
			p.buffer.release(p.refs)
		}
	}
	clear(pieces)
}

// outbox belongs to the goroutine that has the right to send (conn.sending).
type outbox struct {
	out             []piece // being sent
	outAt           int     // index of the first piece that is not sent yet
	sendBlockedFunc func()  // made once
}

// enqueue adds a reply to the queue. It extends the last piece if both are adjacent. The caller
// holds c.mu.
func (c *conn) enqueue(p piece) {
	if c.broken {
		if p.refs > 0 {
			p.buffer.release(p.refs)
		}
		return
	}
	if c.sentEarlyByte {
		c.sentEarlyByte = false
		p.from++
	}
	c.queued += p.to - p.from
	if n := len(c.queue); n > 0 {
		if last := &c.queue[n-1]; last.buffer == p.buffer && last.to == p.from {
			last.to = p.to
			last.refs += p.refs
			return
		}
	}
	c.queue = append(c.queue, p)
}

// takeToken gives the caller the right to send, if there is something to send and no other
// goroutine will do it. The caller holds c.mu.
func (c *conn) takeToken() bool {
	if c.corked || c.sending || len(c.queue) == 0 {
		return false
	}
	c.sending = true
	return true
}

// next makes sure that c.out has something to send. If nothing is left, it returns the token.
func (c *conn) next() bool {
	if c.outAt < len(c.out) {
		return true
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queued = 0
	if c.broken {
		releasePieces(c.queue)
		c.queue = c.queue[:0]
	}
	if len(c.queue) == 0 {
		c.sendStalled.Store(0)
		c.sending = false
		c.changed.Broadcast()
		return false
	}
	c.out, c.queue = c.queue, c.out[:0]
	c.outAt = 0
	c.changed.Broadcast()
	return true
}

// send sends what it can without waiting. The caller holds the token. When send returns, the token
// is free, or a goroutine that waits for the socket holds it.
func (c *conn) send() {
	if c.ending.Load() { // the device may have taken longer than the limit set earlier
		c.link.limitWrite(c.server.limits.Drain)
	}
	for round := 0; c.next(); round++ {
		if round == maxSendRounds || c.sendOut(false) {
			go c.sendBlockedFunc()
			return
		}
	}
}

// sendBlocked sends until nothing is left, and waits for the client to read.
func (c *conn) sendBlocked() {
	c.sendStalled.Store(c.server.now())
	for c.next() {
		c.sendOut(true)
	}
}

// sendOut sends c.out. It returns true if the rest could only be sent by waiting. When the link
// fails, it drops the rest.
func (c *conn) sendOut(wait bool) (again bool) {
	for c.outAt < len(c.out) {
		n, err := c.write(wait)
		if err == nil {
			c.sent(n)
			continue
		}
		if errors.Is(err, errAgain) {
			return true
		}
		// The requests before NBD_CMD_DISC must be executed, even if the client reads no replies.
		closed := errors.Is(err, syscall.EPIPE) || errors.Is(err, syscall.ECONNRESET)
		if !closed || !c.presence.disconnected.Load() {
			c.fail(err)
		}
		releasePieces(c.out[c.outAt:])
		c.outAt = len(c.out)
	}
	return false
}

func (c *conn) write(wait bool) (int, error) {
	if !wait {
		return c.link.tryWrite(c.out[c.outAt:])
	}
	n, err := c.link.write(c.out[c.outAt:])
	c.sendStalled.Store(c.server.now())
	return n, err
}

// sent removes n bytes from the front of c.out.
func (c *conn) sent(n int) {
	for n > 0 {
		p := &c.out[c.outAt]
		if size := p.to - p.from; n < size {
			p.from += n
			return
		} else {
			n -= size
		}
		if p.refs > 0 {
			p.buffer.release(p.refs)
		}
		*p = piece{}
		c.outAt++
	}
}
