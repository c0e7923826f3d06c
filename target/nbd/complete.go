package nbd

import (
	"encoding/binary"
	"errors"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/wire/handoff"
)

// ReaderTeam implements block.ConnectionReader.
func (c *conn) ReaderTeam() *handoff.Team { return &c.pool }

// Hurries implements block.Hurrier: a connection that ends waits for its requests. After
// NBD_CMD_DISC they keep their pace, or a client could escape its limits by disconnecting.
func (c *conn) Hurries(r *block.Request) bool {
	return c.interrupted.Load() || c.ending.Load() && c.Abandons(r)
}

// Complete implements block.Completer. It queues the replies and sends what the socket takes,
// unless the receiver or another goroutine is about to send.
func (c *conn) Complete(batch []*block.Request) {
	if slices.ContainsFunc(batch, leaseLost) && block.IsDead(c.device) {
		c.fail(block.ErrLostLease)
	}
	if slices.ContainsFunc(batch, reportsLostWrites) && c.link.peerClosed() {
		block.Unheard(c.device) // before the connection ends: the client's next one may wait for that
	}
	now := c.server.now()
	c.mu.Lock()
	for _, b := range batch {
		if r := b.Owner.(*request); c.hidesNoSpace(r) {
			c.postpone(r, now)
		} else {
			c.finish(r, now)
		}
	}
	mine := c.takeToken()
	c.mu.Unlock()
	if mine {
		c.send()
	}
}

// leaseLost reports whether a request has failed because the lease on the volume was lost. If the
// device is dead (block.IsDead), the connection ends without answering what is under way, and the
// server opens the volume again for the client's next connection. The Linux kernel sends the
// unanswered requests there. An error it would pass on to its user, and keep the connection, on
// which every request fails.
func leaseLost(r *block.Request) bool { return r.Err != nil && errors.Is(r.Err, block.ErrLostLease) }

// reportsLostWrites reports whether a request is a flush that fails because writes are lost
// (R9loss). If the client has given up this connection meanwhile, it sends the flush again on
// another, and must get the error there.
func reportsLostWrites(r *block.Request) bool {
	return r.Err != nil && errors.Is(r.Err, block.ErrLostWrites)
}

// finish queues the reply to r and returns r to the receiver. The caller holds c.mu.
func (c *conn) finish(r *request, now int64) {
	c.counters.count(r, now-r.started)
	if r.Err != nil {
		c.finishError(r)
	} else {
		c.finishOK(r)
	}
	c.recycle(r, now)
}

// recycle returns r to the receiver. The caller holds c.mu, and has disposed of r.space.
func (c *conn) recycle(r *request, now int64) {
	c.late = c.late || now-r.started >= int64(RequestTime)
	r.started = never
	if r.source != nil {
		r.source.release(1)
	}
	r.space, r.source, r.Data, r.Buffer, r.State = nil, nil, nil, nil, nil
	c.returned = append(c.returned, r)
	c.inflight--
	c.changed.Broadcast()
}

func (c *conn) finishOK(r *request) {
	b := r.space.data[r.from:r.to]
	switch {
	case r.cmd == cmdBlockStatus: // its reply is complete already
	case r.cmd == cmdRead && c.structured:
		binary.BigEndian.PutUint64(c.putChunk(b, replyTypeOffsetData, &r.header), r.offset)
	case c.extended:
		c.putChunk(b, replyTypeNone, &r.header)
	default:
		putSimple(b, nbdOK, r.cookie)
	}
	c.enqueue(piece{buffer: r.space, from: r.from, to: r.to, refs: 1})
}

// finishError queues an error in place of the reply that r.space was reserved for. A structured
// reply also has a text.
func (c *conn) finishError(r *request) {
	code, text := wireError(r.cmd, r.Err)
	if c.structured {
		if r.space != nil {
			r.space.release(1)
		}
		c.enqueue(c.errorPiece(&r.header, code, text))
		return
	}
	putSimple(r.space.data[r.from:], code, r.cookie)
	c.enqueue(piece{buffer: r.space, from: r.from, to: r.from + simpleSize, refs: 1})
}

// errorPiece makes an error chunk, in memory of its own.
func (t features) errorPiece(h *header, code errno, text string) piece {
	b := make([]byte, t.chunkSize()+6+len(text))
	payload := t.putChunk(b, replyTypeError, h)
	binary.BigEndian.PutUint32(payload, uint32(code))
	binary.BigEndian.PutUint16(payload[4:], uint16(len(text)))
	copy(payload[6:], text)
	return piece{buffer: &buffer{data: b}, to: len(b)}
}

func putSimple(b []byte, code errno, cookie uint64) {
	_ = b[simpleSize-1]
	binary.BigEndian.PutUint32(b, magicSimple)
	binary.BigEndian.PutUint32(b[4:], uint32(code))
	binary.BigEndian.PutUint64(b[8:], cookie)
}

// clearDone clears the flag DONE of a chunk, because others follow it.
func clearDone(b []byte) { binary.BigEndian.PutUint16(b[4:], 0) }

// putChunk writes the header of the only, or last, chunk of a structured or extended reply to b,
// and returns the place of the payload.
func (t features) putChunk(b []byte, kind uint16, h *header) (payload []byte) {
	payload = b[t.chunkSize():]
	binary.BigEndian.PutUint16(b[4:], replyFlagDone)
	binary.BigEndian.PutUint16(b[6:], kind)
	binary.BigEndian.PutUint64(b[8:], h.cookie)
	if t.extended {
		binary.BigEndian.PutUint32(b, magicExtendedReply)
		binary.BigEndian.PutUint64(b[16:], h.offset)
		binary.BigEndian.PutUint64(b[24:], uint64(len(payload)))
	} else {
		binary.BigEndian.PutUint32(b, magicStructured)
		binary.BigEndian.PutUint32(b[16:], uint32(len(payload)))
	}
	return payload
}
