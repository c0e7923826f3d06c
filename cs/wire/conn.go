package wire

import (
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/cs/wire/polling"
)

// MaxCalls is the most calls outstanding on one connection.
const MaxCalls = 1 << 16

// Conn is the client's side of a session. All methods may be called from any goroutine.
type Conn struct {
	whole  io.Closer // what Close closes
	nc     net.Conn  // what frames go over
	raw    syscall.RawConn
	addr   string
	blocks bool // polling.Blocks(nc)
	out    *outbox
	closed chan struct{}
	base   time.Time
	multi  multiConn

	mu      sync.Mutex
	slots   []slot // the id of a call has the index of its slot, and how often the slot was used
	free    []uint32
	err     error
	inline  inlineReads
	windows laneTable[window]

	// Used only by the goroutine that reads.
	in      reader
	intake  intake
	large   bool     // the last reply was large
	places  [][]byte // of the data that is received directly
	skipped []byte   // takes the blocks that such a read skips
	iovecs  []unix.Iovec
	readv   func(fd uintptr) bool
	n       int
	errno   syscall.Errno
	done    []*Call
	group   []*Call
	due     []*window // windows that have queued calls and have received a reply
}

// slot holds an outstanding call.
type slot struct {
	call   *Call
	uses   uint32
	end    uint64        // position in the stream where the request ends
	sent   time.Duration // since base
	window *window
	cost   int    // its share of the window
	head   []byte // header and sums being sent
}

func newConn(whole net.Conn, addr string) (*Conn, error) {
	nc, sealed := below(whole)
	out, err := newOutbox(nc, sealed)
	if err != nil {
		return nil, err
	}
	c := &Conn{whole: whole, nc: nc, raw: out.raw, addr: addr, out: out, closed: make(chan struct{}), base: time.Now(), blocks: polling.Blocks(nc)}
	c.inline.init()
	c.readv = c.readIovecs
	c.intake.init(nc, out, c.awaits)
	go c.run()
	return c, nil
}

// Addr returns the address that was dialled.
func (c *Conn) Addr() string { return c.addr }

// Closed returns a channel that is closed when the connection has failed or was closed.
func (c *Conn) Closed() <-chan struct{} { return c.closed }

// Err returns why the connection is closed (wraps ErrConn), or nil while it is open.
func (c *Conn) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

// Close ends the connection. Outstanding calls are completed with an error that wraps ErrConn and
// err.
func (c *Conn) Close(err error) {
	if err == nil {
		err = ErrClosed
	}
	c.mu.Lock()
	first := c.err == nil
	if first {
		c.err = fmt.Errorf("%w: %s: %w", ErrConn, c.addr, err)
		close(c.closed)
	}
	c.mu.Unlock()
	if first {
		c.whole.Close()
	}
}

// Oldest returns how long ago the oldest unanswered request was sent, or 0. The time that a call
// waits for its window does not count.
func (c *Conn) Oldest() time.Duration {
	if all := c.multi.all.Load(); all != nil {
		_, age := slowest(*all)
		return age
	}
	return c.oldest()
}

func (c *Conn) oldest() time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Since(c.base)
	oldest := now
	for i := range c.slots {
		if s := &c.slots[i]; s.call != nil && s.sent < oldest {
			oldest = s.sent
		}
	}
	return now - oldest
}

// awaits tells whether there are unanswered calls.
func (c *Conn) awaits() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.outstanding() > 0
}

// run is the reader goroutine. When the connection has failed, it completes all outstanding calls
// with the error.
func (c *Conn) run() {
	err := c.readReplies()
	c.Close(err)
	if first := c.multi.first.Load(); first != nil {
		first.Close(err)
	}
	c.out.stop(err)
	err = c.Err()
	c.mu.Lock()
	left := make([]*Call, 0, len(c.slots))
	for i := range c.slots {
		if call := c.slots[i].call; call != nil {
			call.Err = err
			left = append(left, call)
		}
	}
	for _, w := range c.windows.active {
		for w.queued.len() > 0 {
			call := w.queued.pop()
			call.Err = err
			left = append(left, call)
		}
	}
	c.slots, c.free, c.due = nil, nil, nil
	c.mu.Unlock()
	c.done = append(c.done, left...)
	c.deliver()
}

// deliver sends the calls that waited for the completed ones, and hands those back, one batch per
// Completer.
func (c *Conn) deliver() {
	c.sendQueued()
	for len(c.done) > 0 {
		to := c.done[0].Done
		c.group = c.group[:0]
		rest := c.done[:0]
		for _, call := range c.done {
			if call.Done == to {
				c.group = append(c.group, call)
			} else {
				rest = append(rest, call)
			}
		}
		clear(c.done[len(rest):])
		c.done = rest
		to.CompleteCalls(c.group)
		clear(c.group)
	}
}
