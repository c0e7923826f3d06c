package nbd

import (
	"errors"

	"pstorage/blockstore/block"
)

// Requests for parts of sectors. The standard allows clients that have not asked for block sizes to
// send them, and wants servers to accept them. They are executed as tasks, in up to three parts:
// part of a sector, whole sectors, part of another sector.

// unaligned reports whether a request begins or ends within a sector.
func (h *header) unaligned() bool { return (h.offset|h.length)%minimumBlock != 0 }

// coveringSectors returns the whole sectors that cover a range.
func coveringSectors(offset, length int64) (first, n int64) {
	first = offset / minimumBlock * minimumBlock
	return first, (offset - first + length + minimumBlock - 1) / minimumBlock * minimumBlock
}

// needsPieces reports whether the device cannot take a request as it is.
func (r *request) needsPieces() bool {
	isLongRange := r.Data == nil && r.length > partBytes
	return r.unaligned() || isLongRange
}

// inPieces executes such a request, or one that is only long.
func (c *conn) inPieces(r *request) error {
	end := r.Offset + r.Length
	for at, next := r.Offset, int64(0); at < end; at = next {
		next = end / minimumBlock * minimumBlock
		if at%minimumBlock != 0 || next == at { // to the end of the sector, or of the range
			next = min(at/minimumBlock*minimumBlock+minimumBlock, end)
			if err := c.piece(r, at, next); err != nil {
				return err
			}
			continue
		}
		whole := block.Request{Op: r.Op, Flags: r.Flags, Offset: at, Length: next - at}
		if r.Data != nil {
			whole.Data = r.Data[at-r.Offset : next-r.Offset]
		}
		if err := c.inParts(&whole); err != nil {
			return err
		}
	}
	return nil
}

// piece executes the part of a request that lies within one sector. Other clients may write to the
// rest of the sector at the same time, so a write starts over if the sector has changed meanwhile.
// A trim skips such parts.
func (c *conn) piece(r *request, from, to int64) error {
	if r.Op == block.Discard {
		return nil
	}
	var sectors [2 * minimumBlock]byte
	old, changed := sectors[:minimumBlock], sectors[minimumBlock:]
	first := from / minimumBlock * minimumBlock
	for c.ctx.Err() == nil {
		if err := c.do(&block.Request{Op: block.Read, Offset: first, Length: minimumBlock, Data: old}); err != nil {
			return err
		}
		if r.Op == block.Read {
			copy(r.Data[from-r.Offset:], old[from-first:to-first])
			return nil
		}
		copy(changed, old)
		clear(changed[from-first : to-first])
		if r.Data != nil {
			copy(changed[from-first:to-first], r.Data[from-r.Offset:])
		}
		err := c.do(&block.Request{Op: block.CompareAndWrite, Flags: r.Flags & block.FUA, Offset: first, Length: minimumBlock, Data: changed, Compare: old})
		if !errors.Is(err, block.ErrMiscompare) {
			return err
		}
	}
	return block.ErrClosed
}
