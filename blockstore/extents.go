package blockstore

import (
	"context"
	"errors"
	"fmt"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

// Extents implements block.Device. It reads the chunks' tables, with as many blocks as one call can
// return.
func (v *Volume) Extents(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error) {
	length = min(length, v.Size()-offset)
	if offset < 0 || length <= 0 || limit < 1 {
		return nil, v.named(fmt.Errorf("cannot get the extents of %d bytes at offset %d: %w", length, offset, block.ErrRange))
	}
	if v.closed.Load() {
		return nil, v.named(block.ErrClosed)
	}
	u := v.parent.Load()
	list, err := v.extentsWith(ctx, u, offset, length, limit)
	// flattened meanwhile: the clone has all blocks itself
	if err != nil && u != nil && (v.parent.Load() == nil || errors.Is(err, block.ErrClosed) && v.flatten.telling.Load()) {
		return v.extentsWith(ctx, nil, offset, length, limit)
	}
	return list, err
}

// extentsWith is Extents for a volume with this parent.
func (v *Volume) extentsWith(ctx context.Context, u *parent, offset, length int64, limit int) ([]block.Extent, error) {
	e := extents{limit: limit}
	for at, end := offset, offset+length; at < end && !e.full; {
		in := at & (v.chunkSize() - 1)
		n := min(end-at, v.chunkSize()-in, wire.MaxSums*block.Size-at%block.Size)
		if err := v.addExtents(ctx, &e, at, n, u); err != nil {
			return nil, err
		}
		at += n
	}
	return e.list, nil
}

// extents is a list of extents. It merges neighbours of the same status.
type extents struct {
	list  []block.Extent
	limit int
	full  bool
}

func (e *extents) add(offset, length int64, data bool) {
	if k := len(e.list) - 1; k >= 0 && e.list[k].Allocated == data {
		e.list[k].Length += length
	} else if e.full = len(e.list) == e.limit; !e.full {
		e.list = append(e.list, block.Extent{Offset: offset, Length: length, Allocated: data, Zero: !data})
	}
}

// addExtents adds the extents of a range within a chunk.
func (v *Volume) addExtents(ctx context.Context, e *extents, at, n int64, u *parent) error {
	if !v.allocated(uint32(at >> v.shift)) {
		return u.addExtents(ctx, e, at, n)
	}
	codes, err := v.codes(ctx, at, n, false)
	if err != nil {
		return err
	}
	return e.addCodes(ctx, at, n, codes, u)
}

// addCodes adds n bytes of blocks with these codes. For absent blocks it adds the parent's extents.
func (e *extents) addCodes(ctx context.Context, at, n int64, codes []uint32, u *parent) error {
	for end := at + n; at < end && !e.full; {
		run := 1
		for run < len(codes) && kindOfCode(codes[run]) == kindOfCode(codes[0]) {
			run++
		}
		k := min(end-at, int64(run)*block.Size-at%block.Size)
		if codes[0] != chunk.Absent {
			e.add(at, k, !chunk.ReadsZero(codes[0]))
		} else if err := u.addExtents(ctx, e, at, k); err != nil {
			return err
		}
		at, codes = at+k, codes[run:]
	}
	return nil
}

// kindOfCode maps all checksums to one code, and keeps the others.
func kindOfCode(code uint32) uint32 { return min(code, chunk.LeastSum) }

// codes reads the table for a range within a chunk. held: the caller has locked the range.
func (v *Volume) codes(ctx context.Context, at, n int64, held bool) ([]uint32, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	in := at & (v.chunkSize() - 1)
	w := make(waiter, 1)
	r := &block.Request{Op: opTable, Offset: at, Length: n, Done: w}
	v.inflight.Add(1)
	b := v.newBatch()
	q := v.newRequest(b, r)
	q.rangeLocked = held
	f := v.newFragment(q, v.table.get(uint32(at>>v.shift)), kindTable)
	f.place32(uint32(in), uint32(n))
	codes := make([]uint32, f.last-f.first+1)
	q.codes = codes
	v.startFragment(b, f)
	v.releaseRequest(b, q)
	v.finishBatch(b)
	select {
	case <-w:
		return codes, r.Err
	case <-ctx.Done(): // the call in flight ends by itself
		return nil, ctx.Err()
	}
}

// opTable is the operation of the client's own requests for tables.
const opTable block.Op = 255
