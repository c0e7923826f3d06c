package nbd

import (
	"fmt"

	"pstorage/blockstore/block"
)

// maxSkipped is the largest payload that is skipped. No client sends more, so a header that
// announces more is corrupt, and the requests behind it would be taken for its payload.
const maxSkipped = 4 * block.MaxTransfer

// parseAll parses all complete requests in the receive buffer.
func (c *conn) parseAll() error {
	for {
		if c.big != nil {
			if c.bigAt < len(c.big.Data) {
				return nil
			}
			c.add(c.big)
			c.big = nil
		}
		if c.skip > 0 && !c.skipped() {
			return nil
		}
		if c.w-c.r < c.requestSize() {
			return nil
		}
		var h header
		if err := c.readHeader(&h); err != nil {
			return err
		}
		if more, err := c.parse(&h); !more || err != nil {
			return err
		}
	}
}

// readHeader decodes the header at c.r. It fails if the connection cannot continue.
func (c *conn) readHeader(h *header) error {
	magic := uint32(magicRequest)
	if c.extended {
		h.parseExtended(c.in.data[c.r:])
		magic = magicExtendedRequest
	} else {
		h.parse(c.in.data[c.r:])
	}
	switch {
	case h.magic != magic:
		return fmt.Errorf("invalid request magic %#x: %w", h.magic, errProtocol)
	case h.cmd == cmdDisc:
		c.presence.disconnected.Store(true)
		return errDisconnect
	case c.extended && h.payload > block.MaxTransfer:
		return fmt.Errorf("payload of %d bytes: %w", h.payload, errProtocol)
	}
	return nil
}

// skipped drops the payload of a refused write, and answers the write when all of it has arrived.
func (c *conn) skipped() bool {
	n := min(int64(c.w-c.r), c.skip)
	c.r += int(n)
	if c.skip -= n; c.skip > 0 {
		return false
	}
	c.answer(c.refuse)
	c.refuse = nil
	return true
}

// parse makes a request from the header at c.r and the data behind it. It returns false if they
// have not fully arrived.
func (c *conn) parse(h *header) (more bool, err error) {
	refusal := validate(h, c.features, c.size)
	have := c.w - c.r - c.requestSize()
	if refusal == nil && have < int(h.payload) && h.payload < bigPayload {
		return false, nil
	}
	asked := allContexts
	if h.cmd == cmdBlockStatus && refusal == nil && h.payload > 0 {
		asked, refusal = c.validateFilter(h, c.in.data[c.r+c.requestSize():], c.size)
	}
	if refusal == nil {
		if err := c.claimBefore(h.cmd); err != nil {
			return false, err
		}
	}
	r, err := c.request()
	if err != nil {
		return false, err
	}
	r.header, r.started, r.asked = *h, c.now, asked
	r.operation()
	if c.waitsForSpace() && block.Modifies(&r.Request) {
		r.Flags |= block.RetriesNoSpace
	}
	c.r += c.requestSize()
	switch {
	case refusal != nil:
		return true, c.refuseRequest(r, refusal)
	case h.cmd == cmdWrite:
		return true, c.takePayload(r, have)
	case h.cmd == cmdRead:
		return true, c.addRead(r)
	case h.cmd == cmdBlockStatus:
		c.r += int(h.payload)
		c.run(r)
		return true, nil
	}
	if err := c.reserveReply(r, c.replySize(), 0); err != nil {
		return false, err
	}
	if h.cmd == cmdCache {
		c.run(r)
	} else {
		c.add(r)
	}
	return true, nil
}

// refuseRequest answers r with the refusal, after it has skipped the payload. It ends the
// connection if the payload is too large for that.
func (c *conn) refuseRequest(r *request, refusal error) error {
	r.Err = refusal
	if c.awaitRefusals() && c.overdue() {
		return errGivenUp
	}
	if err := c.reserveReply(r, c.replySize(), 0); err != nil {
		return err
	}
	if length := r.payload; length > maxSkipped {
		c.answer(r)
		return fmt.Errorf("payload of %d bytes: %w", length, errProtocol)
	}
	if r.payload > 0 {
		c.refuse, c.skip = r, int64(r.payload)
		return nil
	}
	c.answer(r)
	return nil
}

// takePayload sets the data of a write. A payload that has fully arrived stays in the receive
// buffer; any other gets a buffer of its own.
func (c *conn) takePayload(r *request, have int) error {
	if err := c.reserveReply(r, c.replySize(), 0); err != nil {
		return err
	}
	length := int(r.length)
	if length >= growWindowPayload && !c.windowGrown {
		c.windowGrown = true
		c.link.growWindow()
	}
	if have >= length {
		r.Data, r.source, r.Buffer = c.in.data[c.r:c.r+length:c.r+length], c.in, c.in
		c.in.Retain()
		c.r += length
		c.add(r)
		return nil
	}
	own, err := c.get(length)
	if err != nil {
		r.space.release(1)
		return err
	}
	r.Data, r.source, r.Buffer = own.data[:length:length], own, own
	c.bigAt = copy(r.Data, c.in.data[c.r:c.w])
	c.r = c.w
	c.big = r
	return nil
}

// addRead reserves the space for a read's reply, header and data together.
func (c *conn) addRead(r *request) error {
	head := simpleSize
	if c.structured {
		head = c.chunkSize() + offsetSize
	}
	if c.bytes >= batchBytes {
		if err := c.flushAhead(); err != nil {
			return err
		}
	}
	if err := c.reserveReply(r, head, int(r.length)); err != nil {
		return err
	}
	r.Data = r.space.data[r.from+head : r.to : r.to]
	c.bytes += int(r.length)
	c.add(r)
	return nil
}

// add puts a request into the batch for the device, or gives it to run if the device cannot take it
// as it is.
func (c *conn) add(r *request) {
	if r.needsPieces() {
		c.run(r)
		return
	}
	c.batch = append(c.batch, &r.Request)
}

// answer queues the reply to a request that does not go to the device.
func (c *conn) answer(r *request) {
	c.mu.Lock()
	c.inflight++
	c.finish(r, c.now)
	c.mu.Unlock()
}
