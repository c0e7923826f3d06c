package nbd

import (
	"slices"

	"pstorage/blockstore/block"
)

const (
	// receiveSize is how much one system call reads at most: many requests.
	receiveSize = 256 << 10
	// minRead is the least room that a read gets. The rest of any request that is kept in the receive
	// buffer fits in it.
	minRead = 130 << 10
	// bigPayload is the size from which a payload that has not fully arrived is read into a buffer of
	// its own, not into the receive buffer. That saves copying it, except for the part that came with
	// the request, and costs more system calls. Up to 128 KiB the system calls cost more.
	bigPayload = 128<<10 + 1
	// growWindowPayload is the size of a payload from which a client has much to write. Its receive
	// window is then enlarged.
	growWindowPayload = 64 << 10
	// behindBig is how much is read together with the rest of a big payload. More would likely belong
	// to the next big payload, which would have to be copied from the receive buffer into its own.
	behindBig = 4 << 10
	// replyBufferSize is the size of the buffers that replies share. Replies with bigReply bytes of
	// data or more have their own.
	replyBufferSize = 256 << 10
	bigReply        = 64 << 10
	// batchBytes is how much data the reads of one batch return: it is sent while the next batch is
	// read.
	batchBytes = 256 << 10
	// readAhead is how many bytes may wait to be sent, in addition to those being sent, before more is
	// read from the device.
	readAhead = 2 << 20
	// workAhead is how many bytes the receiver reads, if they are there, before it does the work that
	// the device has left to it. Meanwhile the client can continue to send, and it gets the replies
	// together. Large payloads are only submitted after that. So the data that each of them displaces
	// from the processor's cache is fetched again once for all, and adjacent payloads are written
	// together.
	workAhead = 1 << 20
)

// This does not compile if the receive buffer has less than minRead left beside an incomplete
// request that is kept in it.
const _ uint = receiveSize + bufferSlack - extendedSize - bigPayload - minRead

// receiver is the state of the goroutine that reads the connection.
type receiver struct {
	in   *buffer // received bytes; those from r to w are not parsed yet
	r, w int

	replyBuffer *buffer // buffer for the next replies
	replyAt     int     // their offset in it

	more  bool             // there is likely more to read
	ahead int              // bytes read since the receiver last did the work that the device leaves to it
	batch []*block.Request // parsed and not submitted
	bytes int              // bytes that the batch's reads will return
	now   int64            // when the first bytes of the batch arrived
	size  int64            // of the device at that time

	free []*request // unused requests
	all  []*request // all requests of the connection

	big    *request // write whose payload is being read into its own buffer
	bigAt  int      // how much of the payload has arrived
	skip   int64    // how much of a refused write's payload is still to be skipped
	refuse *request // the refused write

	windowGrown bool // the receive window was enlarged
}

// receive reads, parses and submits until the connection ends.
func (c *conn) receive() error {
	if err := c.begin(); err != nil {
		return err
	}
	return c.pool.Run(c.receiveOnce)
}

func (c *conn) begin() (err error) {
	if c.in, err = c.account.get(c.ctx, receiveSize); err != nil {
		return err
	}
	c.replyBuffer, err = c.account.get(c.ctx, replyBufferSize)
	return err
}

// receiveOnce sends the replies that the last call has left, reads once, and submits the requests
// that have arrived. If another goroutine relieves this reader, it begins with the next call.
func (c *conn) receiveOnce() error {
	c.uncork()
	err := c.fill()
	if err == nil {
		err = c.parseAll()
	}
	if err != nil {
		c.flush()
		return err
	}
	ahead := c.more && c.ahead < workAhead
	if ahead && c.windowGrown {
		return nil
	}
	c.pool.Open(c.sole())
	c.submit()
	if ahead {
		return nil
	}
	c.ahead = 0
	c.sendCompleted(true) // replies to reads, which need not wait for a disk
	return c.pool.Work()
}

// sole reports whether the batch is the client's only request under way.
func (c *conn) sole() bool {
	if len(c.batch) != 1 || c.more {
		return false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.inflight == 0
}

// fill reads with one system call what has arrived. If there is nothing, it waits.
func (c *conn) fill() error {
	idle, err := c.awaitQueue()
	if err != nil {
		return err
	}
	if err := c.makeRoom(); err != nil {
		return err
	}
	c.rewind()
	var n, room int
	if c.big != nil || c.skip > 0 {
		c.readStalled.Store(c.server.now())
		defer c.readStalled.Store(0)
	}
	if c.big != nil {
		behind := c.in.data[c.w:min(c.w+behindBig, len(c.in.data))]
		n, err = c.link.read(c.big.Data[c.bigAt:], behind, idle)
		room = len(c.big.Data) - c.bigAt + len(behind)
	} else {
		room = len(c.in.data) - c.w
		n, err = c.link.read(c.in.data[c.w:], nil, idle)
	}
	if err != nil {
		return err
	}
	c.more = n == room
	c.ahead += n
	c.now, c.size = c.server.now(), c.device.Size()
	if c.big != nil {
		own := min(n, len(c.big.Data)-c.bigAt)
		c.bigAt += own
		n -= own
	}
	c.w += n
	return nil
}

// awaitQueue waits while the client leaves too many replies unread. After that the receiver sends
// what is completed (uncork). idle reports that the device has no request of the connection.
func (c *conn) awaitQueue() (idle bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.awaitReplies(maxQueue); c.broken {
		return false, errDisconnect
	}
	c.corked = true
	return c.inflight == 0, nil
}

// makeRoom provides at least minRead bytes of room in the receive buffer. If payloads in it are
// still in use, that takes a new buffer. While a big payload is received, no room is needed; a
// connection that waits for memory should hold little that it cannot free.
func (c *conn) makeRoom() error {
	sole := c.in.sole()
	if sole && c.r == c.w {
		c.r, c.w = 0, 0
	}
	if len(c.in.data)-c.w >= minRead || c.big != nil {
		return nil
	}
	to := c.in
	if !sole {
		var err error
		if to, err = c.get(receiveSize); err != nil {
			return err
		}
		defer c.in.release(1)
	}
	c.w = copy(to.data, c.in.data[c.r:c.w])
	c.r, c.in = 0, to
	return nil
}

// get returns a buffer. Before it waits for one, it submits the parsed requests and sends replies,
// since these may hold the memory.
func (c *conn) get(size int) (*buffer, error) {
	if b := c.account.try(size); b != nil {
		return b, nil
	}
	c.flush()
	b, err := c.account.get(c.ctx, size)
	if err == nil && c.overdue() {
		b.release(1)
		return nil, errGivenUp
	}
	return b, err
}

// overdue reports whether the client must have given up the connection because a request has taken
// too long. The receiver asks after it had to wait. The next bytes that it reads may be older than
// the wait, and the client may have sent the same requests again on another connection. It has then
// closed this connection, but that becomes visible only after those bytes, and may not have arrived
// yet.
func (c *conn) overdue() bool {
	if !c.named {
		return false
	}
	since := c.server.now() - int64(RequestTime)
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.late || slices.ContainsFunc(c.all, func(r *request) bool { return r.started <= since })
}

// flush submits the parsed requests, and sends the replies that are complete then.
func (c *conn) flush() {
	c.submit()
	c.pool.Pass()
	c.uncork()
	c.rewind()
}

// flushAhead lets the device do the parsed reads, and sends their replies, before more requests are
// parsed. It waits if too much is unsent: data that was read too far ahead has left the processor's
// cache when it is sent.
func (c *conn) flushAhead() error {
	if len(c.batch) == 1 { // for a single read, another goroutine costs more than it gains
		c.flush()
	} else {
		c.flushBehind()
	}
	waited, err := c.awaitSender()
	if err == nil && waited && c.overdue() {
		return errGivenUp
	}
	return err
}

// flushBehind is flush, but another goroutine sends the replies meanwhile.
func (c *conn) flushBehind() {
	c.submit()
	c.pool.Pass()
	if c.takeCompleted(false) {
		go c.sendBlockedFunc()
	}
}

// awaitSender waits until at most readAhead bytes wait to be sent. It reports whether it had to
// wait. It fails if the link is closed, since the receive buffer can hold gigabytes of reads.
func (c *conn) awaitSender() (waited bool, _ error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for ; c.queued > readAhead && !c.broken; waited = true {
		c.changed.Wait()
	}
	if c.broken {
		return waited, errDisconnect
	}
	return waited, nil
}

// awaitRefusals waits while too many replies are unread for another refusal. It reports whether it
// had to wait.
func (c *conn) awaitRefusals() (waited bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.awaitReplies(maxRefusals)
}

// awaitReplies waits while more than most replies are unread. It reports whether it had to wait.
// Called with mu held.
func (c *conn) awaitReplies(limit int) (waited bool) {
	if len(c.queue) > limit {
		c.mu.Unlock()
		c.flush()
		c.mu.Lock()
	}
	for ; len(c.queue) > limit && !c.broken; waited = true {
		c.changed.Wait()
	}
	return waited
}

// submit hands the parsed requests to the device. The receiver sends the replies to those that are
// completed meanwhile.
func (c *conn) submit() {
	if len(c.batch) > 0 {
		c.mu.Lock()
		c.corked = true
		c.inflight += len(c.batch)
		c.mu.Unlock()
		if c.named && c.givenUp() {
			c.discardBatch()
		} else {
			c.presence.noteBatch(c.batch)
			c.device.Submit(c.batch)
		}
	}
	c.batch, c.bytes = c.batch[:0], 0
}

// givenUp reports whether the client has given up the connection, or may have while this process
// was suspended. In the latter case it ends the connection at once, so that the dropped requests
// get no answer.
func (c *conn) givenUp() bool {
	if c.server.wasSuspended() {
		c.fail(errGivenUp)
		return true
	}
	return c.link.peerClosed()
}

// discardBatch drops the parsed requests, because the client has given up the connection. It may
// have sent them again on another, and have written something else since.
func (c *conn) discardBatch() {
	for _, r := range c.batch {
		r.Err = errDisconnect
	}
	c.Complete(c.batch)
}

// uncork sends the replies that were completed while the receiver was at work. From then on the
// goroutines that complete requests send by themselves, until the receiver works again. It is
// called before the receiver waits for anything.
func (c *conn) uncork() { c.sendCompleted(false) }

// sendCompleted sends the completed replies. corked says that the receiver will continue to work.
func (c *conn) sendCompleted(corked bool) {
	if c.takeCompleted(corked) {
		c.send()
	}
}

// takeCompleted gives the receiver the right to send, if there are completed replies and no other
// goroutine is sending.
func (c *conn) takeCompleted(corked bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.corked = false
	mine := c.takeToken()
	c.corked = corked
	return mine
}

// rewind starts again at the beginning of the reply buffer if no reply in it is in use: that memory
// is in the processor's cache.
func (c *conn) rewind() {
	if c.replyBuffer.sole() {
		c.replyAt = replyStart
	}
}

// dropReceived frees the receiver's memory, and requests that were not complete.
func (c *conn) dropReceived() {
	for _, r := range [...]*request{c.big, c.refuse} {
		if r == nil {
			continue
		}
		r.space.release(1)
		if r.source != nil {
			r.source.release(1)
		}
	}
	for _, b := range [...]*buffer{c.in, c.replyBuffer} {
		if b != nil {
			b.release(1)
		}
	}
	c.in, c.replyBuffer = nil, nil
}
