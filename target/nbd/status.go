package nbd

import (
	"encoding/binary"

	"pstorage/blockstore/block"
)

// statusLayout is the format of a reply to BLOCK_STATUS. The id of the context is followed by
// extents with 32-bit lengths and flags. With extended headers it is followed by the number of
// extents, and their lengths and flags have 64 bits.
type statusLayout struct {
	kind   uint16
	head   int // before the extents
	extent int
}

func (t features) statusLayout() statusLayout {
	if t.extended {
		return statusLayout{kind: replyTypeBlockStatusExt, head: 8, extent: 16}
	}
	return statusLayout{kind: replyTypeBlockStatus, head: 4, extent: 8}
}

// statusRun is a range with one status.
type statusRun struct {
	length int64
	state  uint32
}

// appendRun appends a range. It extends the last one if both have the same status.
func appendRun(list []statusRun, length int64, state uint32) []statusRun {
	if k := len(list) - 1; k >= 0 && list[k].state == state {
		list[k].length += length
		return list
	}
	return append(list, statusRun{length, state})
}

// allocationRuns converts extents to the status of base:allocation.
func allocationRuns(extents []block.Extent) []statusRun {
	list := make([]statusRun, 0, len(extents))
	for _, e := range extents {
		var state uint32
		if !e.Allocated {
			state |= stateHole
		}
		if e.Zero {
			state |= stateZero
		}
		list = appendRun(list, e.Length, state)
	}
	return list
}

// changeRuns converts changes to the status of a context that reports changes.
func changeRuns(changes []block.Change, zeros bool) []statusRun {
	list := make([]statusRun, 0, len(changes))
	for _, c := range changes {
		var state uint32
		if c.Changed {
			state |= stateChanged
		}
		if c.Zero && zeros {
			state |= stateChangedToZeros
		}
		list = appendRun(list, c.Length, state)
	}
	return list
}

// status encodes the reply to r, with a chunk for each context that the client asks for.
func (c *conn) status(r *request) error {
	limit := maxExtents
	if r.flags&cmdFlagReqOne != 0 {
		limit = 1
	}
	var told [maxContexts][]statusRun
	space, last := 0, 0
	first, length := coveringSectors(r.Offset, min(r.Length, maxStatus))
	for i := range c.about {
		if !r.asked.has(i) {
			continue
		}
		list, err := c.about[i].states(c.ctx, c.device, first, length, limit)
		if err != nil {
			return err
		}
		if len(list) > 0 {
			list[0].length -= r.Offset - first
		}
		if list = truncateRuns(list, r.Length); len(list) == 0 || len(list) > limit {
			return block.ErrIO
		}
		told[i], last = list, i
		space += c.statusSize(list)
	}
	b, err := c.account.get(c.ctx, space)
	if err != nil {
		return err
	}
	r.space, r.from, r.to = b, 0, 0
	for i, list := range told {
		if list == nil {
			continue
		}
		part := b.data[r.to:][:c.statusSize(list)]
		if c.putStatus(part, r, uint32(i+1), list); i != last {
			clearDone(part)
		}
		r.to += len(part)
	}
	return nil
}

// truncateRuns cuts the list to a length.
func truncateRuns(list []statusRun, length int64) []statusRun {
	for i := range list {
		if list[i].length >= length {
			list[i].length = length
			return list[:i+1]
		}
		length -= list[i].length
	}
	return list
}

// statusSize returns the size of one context's chunk.
func (t features) statusSize(list []statusRun) int {
	l := t.statusLayout()
	return t.chunkSize() + l.head + len(list)*l.extent
}

// putStatus encodes the chunk of one context, which begins at the request's offset.
func (t features) putStatus(b []byte, r *request, id uint32, list []statusRun) {
	l := t.statusLayout()
	head := t.putChunk(b, l.kind, &r.header)
	binary.BigEndian.PutUint32(head, id)
	if t.extended {
		binary.BigEndian.PutUint32(head[4:], uint32(len(list)))
	}
	for i, run := range list {
		l.put(head[l.head+i*l.extent:], run.length, run.state)
	}
}

func (l statusLayout) put(b []byte, length int64, state uint32) {
	if l.extent == 16 {
		binary.BigEndian.PutUint64(b, uint64(length))
		binary.BigEndian.PutUint64(b[8:], uint64(state))
		return
	}
	binary.BigEndian.PutUint32(b, uint32(length))
	binary.BigEndian.PutUint32(b[4:], state)
}
