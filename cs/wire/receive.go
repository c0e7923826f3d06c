package wire

import (
	"fmt"
	"io"
	"syscall"

	"golang.org/x/sys/unix"

	"pstorage/cs/chunk"
	"pstorage/cs/wire/polling"
)

const (
	// directMin: if at least this much data of a read is still to come, it is received directly into
	// Dst, without a copy.
	directMin = 16 << 10
	// directTail is how much of the following replies is received together with it. It is small, as
	// data of the next read would have to be copied.
	directTail = 8 << 10
)

// readReplies receives until the connection fails.
func (c *Conn) readReplies() error {
	c.in.buf = make([]byte, firstBuffer)
	for {
		if err := c.pauseReading(); err != nil {
			return err
		}
		n, err := c.intake.read(c.in.buf[c.in.w:c.readTo()])
		c.in.received(n)
		if err == nil {
			err = c.parse()
		}
		c.deliver()
		if err != nil {
			return err
		}
	}
}

// readTo returns how far one read fills the buffer. While replies are large that is not far,
// because their data would have to be copied.
func (c *Conn) readTo() int {
	if c.large && c.in.w < directTail {
		return directTail
	}
	return len(c.in.buf)
}

// parse handles all complete replies in the buffer, and makes room for the rest of an incomplete
// one.
func (c *Conn) parse() error {
	for {
		have := c.in.buf[c.in.r:c.in.w]
		if len(have) < ReplySize {
			c.in.makeRoom(ReplySize)
			return nil
		}
		var r reply
		if err := r.get(have); err != nil {
			return err
		}
		call, err := c.expect(&r)
		if err != nil {
			return err
		}
		size := ReplySize + int(r.payload)
		switch {
		case len(have) >= size:
			err = c.take(&r, call, have[ReplySize:size])
			c.in.r += size
		case c.worthDirect(&r, call, size-len(have), len(have)):
			err = c.takeDirect(&r, call, have[ReplySize:])
		default:
			c.in.makeRoom(size)
			return nil
		}
		if err != nil {
			return err
		}
		c.large = r.payload >= directMin
		c.release(&r, call)
	}
}

// expect finds the call that a reply answers.
func (c *Conn) expect(r *reply) (*Call, error) {
	i, uses := uint32(r.id), uint32(r.id>>32)
	c.mu.Lock()
	if int(i) >= len(c.slots) || c.slots[i].uses != uses || c.slots[i].call == nil {
		c.mu.Unlock()
		return nil, fmt.Errorf("%w: reply to an unknown request", ErrProtocol)
	}
	call, end := c.slots[i].call, c.slots[i].end
	c.mu.Unlock()
	if r.op != call.Op {
		return nil, fmt.Errorf("%w: request %v received a reply of type %v", ErrProtocol, call.Op, r.op)
	}
	if !c.out.hasLeft(end) {
		return nil, fmt.Errorf("%w: reply to a request that has not been sent", ErrProtocol)
	}
	return call, nil
}

// release frees the call's slot, and adds the call to those that are done.
func (c *Conn) release(r *reply, call *Call) {
	c.mu.Lock()
	s := &c.slots[uint32(r.id)]
	c.vacate(s.window, s.cost)
	s.call, s.window = nil, nil
	c.free = append(c.free, uint32(r.id))
	if c.inline.call == call {
		c.inline.call = nil
	}
	c.mu.Unlock()
	c.done = append(c.done, call)
}

// take fills in the call from its complete reply.
func (c *Conn) take(r *reply, call *Call, payload []byte) error {
	call.Status, call.Aux0, call.Aux1 = r.status, r.aux0, r.aux1
	if r.status != OK {
		return nil
	}
	switch call.Op {
	case OpRead, OpReadLayer:
		if err := takeCodes(r, call, payload); err != nil {
			return err
		}
		scatter(call, payload[4*len(call.Codes):])
	case OpTable, OpTableLayer, OpOwnTable:
		return takeTable(r, call, payload)
	case OpDigest, OpDigestLayer:
		return takeDigests(r, call, payload)
	default:
		call.Reply = append(call.Reply[:0], payload...)
	}
	return nil
}

// takeCodes decodes the codes of a read, and checks that the reply has as much data as they say.
func takeCodes(r *reply, call *Call, payload []byte) error {
	n := int(call.Length / chunk.BlockSize)
	if int(r.sums) != n {
		return fmt.Errorf("%w: read of %d blocks returned %d", ErrProtocol, n, r.sums)
	}
	call.Codes = getSums(call.Codes, payload, n)
	if int(r.payload) != 4*n+chunk.BlockSize*dataBlocks(call.Codes) {
		return fmt.Errorf("%w: read returned an unexpected %d bytes", ErrProtocol, r.payload)
	}
	return nil
}

func takeTable(r *reply, call *Call, payload []byte) error {
	n := int(call.Length / chunk.BlockSize)
	if int(r.sums) != n || len(payload) != 4*n {
		return fmt.Errorf("%w: table request for %d blocks returned %d", ErrProtocol, n, r.sums)
	}
	if uint64(crc(payload)) != r.aux0 {
		return fmt.Errorf("%w: table checksum mismatch", ErrProtocol)
	}
	call.Codes = getSums(call.Codes, payload, n)
	return nil
}

// worthDirect reports whether to receive the missing bytes of the reply directly into Dst. The
// codes must have arrived.
func (c *Conn) worthDirect(r *reply, call *Call, missing, have int) bool {
	return r.status == OK && (call.Op == OpRead || call.Op == OpReadLayer) &&
		missing >= directMin && have >= ReplySize+4*int(r.sums)
}

// takeDirect receives the rest of a read's data directly into Dst.
func (c *Conn) takeDirect(r *reply, call *Call, have []byte) error {
	call.Status, call.Aux0, call.Aux1 = r.status, r.aux0, r.aux1
	if err := takeCodes(r, call, have); err != nil {
		return err
	}
	c.deliver() // completed calls need not wait for this one
	c.places = c.appendPlaces(c.places[:0], call)
	defer clear(c.places)
	places := c.places
	for have = have[4*len(call.Codes):]; len(have) > 0; {
		n := copy(places[0], have)
		places, _ = advance(places, n)
		have = have[n:]
	}
	c.in.r, c.in.w = 0, 0
	for len(places) > 0 {
		n, err := c.receive(places, c.in.buf[:directTail])
		if err != nil {
			return err
		}
		places, c.in.w = advance(places, n)
	}
	verifyPlaced(call)
	return nil
}

// appendPlaces appends the buffers for the packed data of a read, in order: each run of wanted
// blocks in Dst, and a scratch block for each skipped one.
func (c *Conn) appendPlaces(places [][]byte, call *Call) [][]byte {
	first, inRun := call.Offset/chunk.BlockSize, false
	for i, code := range call.Codes {
		wanted := chunk.HasData(code) && !call.Skip.Has(first+uint32(i))
		switch {
		case wanted && inRun:
			run := &places[len(places)-1]
			*run = (*run)[:len(*run)+chunk.BlockSize]
		case wanted:
			places = append(places, call.Dst[i*chunk.BlockSize:][:chunk.BlockSize])
		case chunk.HasData(code):
			if c.skipped == nil {
				c.skipped = make([]byte, chunk.BlockSize)
			}
			places = append(places, c.skipped)
		}
		inRun = wanted
	}
	return places
}

// advance removes n bytes from the start of the buffers. It also returns how many of them lie
// beyond the last buffer.
func advance(buffers [][]byte, n int) (rest [][]byte, beyond int) {
	for ; len(buffers) > 0; buffers = buffers[1:] {
		if n < len(buffers[0]) {
			buffers[0] = buffers[0][n:]
			return buffers, 0
		}
		n -= len(buffers[0])
	}
	return nil, n
}

// receive reads into the buffers in order and, when they are full, into tail.
func (c *Conn) receive(buffers [][]byte, tail []byte) (int, error) {
	if c.raw == nil || c.intake.sealed != nil {
		return c.receivePlain(buffers[0])
	}
	c.iovecs = c.iovecs[:0]
	for _, b := range buffers {
		c.iovecs = append(c.iovecs, unix.Iovec{Base: &b[0], Len: uint64(len(b))})
	}
	c.iovecs = append(c.iovecs, unix.Iovec{Base: &tail[0], Len: uint64(len(tail))})
	err := c.raw.Read(c.readv)
	clear(c.iovecs)
	switch {
	case err != nil:
		return 0, err
	case c.errno != 0:
		return 0, c.errno
	case c.n == 0:
		return 0, io.ErrUnexpectedEOF
	}
	return c.n, nil
}

func (c *Conn) readIovecs(fd uintptr) bool {
	for {
		if c.n, c.errno = polling.ReceiveInto(fd, c.iovecs); c.errno != syscall.EINTR {
			return c.errno != syscall.EAGAIN
		}
	}
}
