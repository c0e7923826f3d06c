package sim

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// segment is a run of bytes, or the end of the connection, on its way to the reader.
type segment struct {
	at   time.Time
	data []byte
	end  error // io.EOF or a reset; nil: data
}

// pipe is one direction of a connection. Only one goroutine at a time reads from it.
type pipe struct {
	net      *network
	from, to string
	back     *pipe         // the other direction of the connection
	wake     chan struct{} // tells the reader to look again

	mu     sync.Mutex
	queue  []segment
	last   time.Time     // when the last segment arrives
	extra  time.Duration // delay of this connection alone
	ended  bool          // an end was sent
	broken error         // set by a reset: all calls fail with it
	gone   bool          // the reader has closed its end
	killed bool          // the reader's process was killed; its remaining goroutines get an error at once
}

func (p *pipe) wakeReader() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// push sends data, or the end of the connection. It never waits.
func (p *pipe) push(data []byte, end error) (int, error) {
	p.net.mu.Lock()
	d := p.net.delay(p.from, p.to)
	p.net.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.broken != nil:
		return 0, p.broken
	case p.ended:
		return 0, syscall.EPIPE
	case p.gone:
		return len(data), nil // the bytes are lost, as nobody reads them
	}
	at := time.Now().Add(d + p.extra)
	if at.Before(p.last) {
		at = p.last
	}
	p.last, p.ended = at, end != nil
	p.queue = append(p.queue, segment{at, append([]byte(nil), data...), end})
	p.wakeReader()
	return len(data), nil
}

// slow delays the segments on their way, and all later ones.
func (p *pipe) slow(by time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.extra = by
	for i := range p.queue {
		p.queue[i].at = p.queue[i].at.Add(by)
	}
	p.last = p.last.Add(by)
	p.wakeReader()
}

// endDelay ends the delay of later segments.
func (p *pipe) endDelay() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.extra = 0
}

// lose drops the segments on their way.
func (p *pipe) lose() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.queue = nil
}

// abandon closes the reader's end.
func (p *pipe) abandon() {
	p.mu.Lock()
	p.gone, p.queue = true, nil
	p.mu.Unlock()
	p.net.forget(p)
}

// kill is abandon for a process that was killed.
func (p *pipe) kill() {
	p.abandon()
	p.mu.Lock()
	p.killed = true
	p.mu.Unlock()
	p.wakeReader()
}

// waits reports whether segments are on their way.
func (p *pipe) waits() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue) > 0
}

// reset makes all calls at both ends of the pipe fail at once.
func (p *pipe) reset() {
	p.mu.Lock()
	p.broken, p.queue = syscall.ECONNRESET, nil
	p.mu.Unlock()
	p.wakeReader()
	p.net.forget(p)
}

// take returns data that have arrived. If there are none, it returns how long to wait; 0: until
// wake.
func (p *pipe) take(b []byte) (n int, wait time.Duration, err error) {
	p.net.mu.Lock()
	open, mtu := p.net.open(p.from, p.to), p.net.link(p.from, p.to).mtu
	p.net.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.broken != nil:
		return 0, 0, p.broken
	case p.killed:
		return 0, 0, syscall.ECONNRESET
	case len(p.queue) == 0 || !open:
		return 0, 0, nil
	}
	for len(p.queue) > 0 && n < len(b) {
		s := &p.queue[0]
		if wait = time.Until(s.at); wait > 0 {
			return n, wait, nil
		}
		if mtu > 0 && len(s.data) > mtu {
			return n, 0, nil
		}
		if s.end != nil {
			if n == 0 {
				err = s.end
			}
			return n, 0, err
		}
		c := copy(b[n:], s.data)
		n += c
		if s.data = s.data[c:]; len(s.data) == 0 {
			p.queue = p.queue[1:]
		}
	}
	return n, 0, nil
}

// conn is one end of a connection. It implements net.Conn.
type conn struct {
	in, out     *pipe
	near, far   hostPort
	closed      chan struct{}
	once        sync.Once
	read, write deadline
}

func newConn(in, out *pipe, near, far hostPort) *conn {
	c := &conn{in: in, out: out, near: near, far: far, closed: make(chan struct{})}
	c.read.init()
	c.write.init()
	return c
}

func (c *conn) Read(b []byte) (int, error) {
	for len(b) > 0 {
		select {
		case <-c.closed:
			return 0, net.ErrClosed
		case <-c.read.passed():
			return 0, os.ErrDeadlineExceeded
		default:
		}
		n, wait, err := c.in.take(b)
		if n > 0 || err != nil {
			return n, err
		}
		c.await(wait)
	}
	return 0, nil
}

// await waits until there may be new data.
func (c *conn) await(wait time.Duration) {
	var ripe <-chan time.Time
	if wait > 0 {
		t := time.NewTimer(wait)
		defer t.Stop()
		ripe = t.C
	}
	select {
	case <-ripe:
	case <-c.in.wake:
	case <-c.closed:
	case <-c.read.passed():
	}
}

func (c *conn) Write(b []byte) (int, error) {
	select {
	case <-c.closed:
		return 0, net.ErrClosed
	case <-c.write.passed():
		return 0, os.ErrDeadlineExceeded
	default:
	}
	return c.out.push(b, nil)
}

// Close ends the connection after all sent data have arrived.
func (c *conn) Close() error {
	c.once.Do(func() {
		close(c.closed)
		_, _ = c.out.push(nil, io.EOF)
		c.in.abandon()
	})
	return nil
}

func (c *conn) LocalAddr() net.Addr  { return c.near }
func (c *conn) RemoteAddr() net.Addr { return c.far }

func (c *conn) SetDeadline(t time.Time) error {
	c.read.set(t)
	c.write.set(t)
	return nil
}

func (c *conn) SetReadDeadline(t time.Time) error  { c.read.set(t); return nil }
func (c *conn) SetWriteDeadline(t time.Time) error { c.write.set(t); return nil }

// deadline closes a channel at a given time.
type deadline struct {
	mu    sync.Mutex
	timer *time.Timer
	times int // how often it was set
	over  chan struct{}
}

func (d *deadline) init() { d.over = make(chan struct{}) }

func (d *deadline) passed() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.over
}

// set replaces the deadline. If the old one has passed, there is a new channel.
func (d *deadline) set(t time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.timer != nil {
		d.timer.Stop()
		d.timer = nil
	}
	d.times++
	if isClosed(d.over) {
		d.over = make(chan struct{})
	}
	if t.IsZero() {
		return
	}
	if wait := time.Until(t); wait > 0 {
		times := d.times
		d.timer = time.AfterFunc(wait, func() { d.expire(times) })
		return
	}
	close(d.over)
}

// expire closes the channel, unless the deadline was set again.
func (d *deadline) expire(times int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.times == times {
		close(d.over)
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
