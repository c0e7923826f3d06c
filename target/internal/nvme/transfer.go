package nvme

import (
	"slices"

	"pstorage/blockstore/block"
	"pstorage/target/internal/netio"
)

// receiveCommand handles a command capsule. The pool has room for twice the depth, because a host
// can reuse an entry before the command that had it is freed.
func (q *queue) receiveCommand(p pdu) error {
	c := q.pool.get(2*int(q.depth) + 2)
	if c == nil {
		return fatalf(fatalSequence, 0, "more commands than the queue has entries")
	}
	q.head.Add(1)
	c.entry, c.began = entry(p.header[commonHeader:]), q.now
	q.takeCapsule(c, p)
	first := q.fusing
	if q.fusing = nil; first != nil && c.fuse() != fusedSecond {
		q.finish(first, missingFused)
		first = nil
	}
	switch {
	case c.fuse() == fusedFirst:
		q.fusing = c
		return nil
	case first != nil:
		first.partner, c.partner = c, first
		q.advance(first)
	case c.fuse() != 0:
		c.refusal = missingFused
	}
	q.advance(c)
	return nil
}

// takeCapsule copies the data of the capsule. Such data cannot wait for memory, and neither can
// half of a fused pair, so the host has to retry if there is none.
func (q *queue) takeCapsule(c *command, p pdu) {
	var data []byte
	switch data, c.refusal = c.checkTransfer(p); {
	case c.refusal != success || c.length() == 0:
	case !q.admitted && c.length() > maxInCapsule:
		c.refusal = invalidField
	case c.fuse() != 0 && c.length() > block.MaxCompare:
		c.refusal = atomicUnitTooLong
	case data == nil && c.fuse() == 0:
	case !q.equip(c):
		c.refusal = pathError
	default:
		c.received = copy(c.data, data)
	}
}

// equip gives a command its buffer. That of a single Compare also has room for the stored data.
func (q *queue) equip(c *command) bool {
	if q.id != 0 && c.opcode() == opCompare && c.fuse() == 0 {
		return q.pool.equip(c, c.length())
	}
	return q.pool.equip(c, 0)
}

func (c *command) lacksBuffer() bool {
	return c.refusal == success && c.length() > 0 && c.buffer == nil
}

// advance takes a command as far as it can go now. Commands get memory in their order.
func (q *queue) advance(c *command) {
	switch {
	case c.lacksBuffer() && (slices.ContainsFunc(q.parked, (*command).lacksBuffer) || !q.equip(c)):
		q.parked = append(q.parked, c)
	case c.refusal == success && c.direction() == toController && c.received < c.length():
		q.awaited[c.tag] = c
		q.outbox.add(q.format.appendHeader(c.r2t[:0], pduR2T, 0, transferFields(c.id(), c.tag, c.length()), 0, 0), nil)
	default:
		q.dispatch(c)
	}
}

// resume advances the parked commands.
func (q *queue) resume() {
	parked := q.parked
	q.parked = nil
	for _, c := range parked {
		q.advance(c)
	}
}

// incoming is the data of the H2CData that is arriving.
type incoming struct {
	command  *command // nil: a header comes next
	from, to int      // in the command's data
}

// beginData handles the header of an H2CData.
func (q *queue) beginData(p pdu) error {
	c, offset := q.awaited[le.Uint16(p.header[10:])], le.Uint32(p.header[12:])
	switch {
	case c == nil || c.id() != le.Uint16(p.header[8:]):
		return fatalf(fatalSequence, 0, "data that was not requested")
	case le.Uint32(p.header[16:]) != uint32(p.following) || p.following == 0:
		return fatalf(fatalField, 16, "the length of the data does not match its PDU")
	case offset != uint32(c.received) || p.following > len(c.data)-c.received:
		return fatalf(fatalRange, 0, "%d bytes at offset %d are outside the requested data", p.following, offset)
	}
	q.incoming = incoming{c, c.received, c.received + p.following}
	return nil
}

// receiveData takes the next bytes of an H2CData, and returns their number. Damaged data fails its
// command once all of it has arrived.
func (q *queue) receiveData(b []byte) int {
	c, from, to := q.incoming.command, q.incoming.from, q.incoming.to
	n := copy(c.data[c.received:to], b)
	c.received += n
	digest := b[n:]
	if c.received < to || len(digest) < q.format.dataDigest {
		return n
	}
	q.incoming = incoming{}
	if q.format.dataDigest > 0 && !netio.DigestMatches(digest, c.data[from:to]) {
		q.log.Warn("data digest mismatch", "queue", q.id)
		c.refusal = damagedData
	}
	if c.received == len(c.data) {
		delete(q.awaited, c.tag)
		q.dispatch(c)
	}
	return n + q.format.dataDigest
}

// dispatch executes a command whose data is complete. A fused pair continues as its second command.
func (q *queue) dispatch(c *command) {
	if c.hasData = true; c.partner != nil {
		if !c.partner.hasData {
			return
		}
		if c.fuse() == fusedFirst {
			c = c.partner
		}
	}
	if s := q.execute(c); s != deferred {
		q.answer(c, s)
	}
}

func (q *queue) execute(c *command) status {
	switch {
	case c.partner != nil && c.partner.refusal != success:
		return c.partner.refusal
	case c.refusal != success:
		return c.refusal
	case c.partner != nil && (q.id == 0 || c.partner.opcode() != opCompare || c.opcode() != opWrite):
		return invalidField
	case c.opcode() == opFabrics:
		return q.fabrics(c)
	case q.controller == nil:
		return sequenceError
	case !q.admitted:
		return mustAuthenticate
	case q.id == 0:
		return q.controller.admin(c)
	}
	return q.io(c)
}
