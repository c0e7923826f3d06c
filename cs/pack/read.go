package pack

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"pstorage/cs/chunk"
)

// maxGap is the most unwanted bytes between two slots that are still read with one request.
const maxGap = 64 << 10

// Reader reads the blocks of a pack. A read that fails leaves its buffers in any state.
type Reader struct {
	index  *Index
	shards redundant
	lost   map[uint32]bool // the slots that Salvage has given up; nil in other readers
}

// NewReader returns a reader for the pack that an index describes.
func NewReader(x *Index, shards Shards) *Reader {
	return &Reader{index: x, shards: redundant{shards, x.Scheme, &zeroCheck{index: x}}}
}

// Fill implements Source. It checks every block against its original checksum.
func (r *Reader) Fill(ctx context.Context, span Span, first uint32, codes []uint32, data []byte) error {
	return r.fill(ctx, span, request{first: first, codes: codes, data: data, checksums: true})
}

// Read is Fill for callers that need no checksums, and can get any code that has data. It saves the
// request for them unless it has to decode from parity.
func (r *Reader) Read(ctx context.Context, span Span, first uint32, codes []uint32, data []byte) error {
	return r.fill(ctx, span, request{first: first, codes: codes, data: data})
}

// ReadRest is Read, but gives the code chunk.Lost to blocks for which Read fails with ErrLost.
func (r *Reader) ReadRest(ctx context.Context, span Span, first uint32, codes []uint32, data []byte) error {
	return r.fill(ctx, span, request{first: first, codes: codes, data: data, rest: true})
}

// request is the arguments of Fill or Read.
type request struct {
	first     uint32
	codes     []uint32
	data      []byte
	checksums bool
	rest      bool // lost blocks are no error
}

func (q request) block(number uint32) []byte {
	return q.data[int(number-q.first)*chunk.BlockSize:][:chunk.BlockSize]
}

func (r *Reader) fill(ctx context.Context, span Span, q request) error {
	if q.data != nil && len(q.data) != len(q.codes)*chunk.BlockSize {
		return fmt.Errorf("%v: %w: %d bytes for %d blocks", r.index.Identity, ErrInvalid, len(q.data), len(q.codes))
	}
	var blocks []placed
	err := r.index.lookup(span, q.first, q.codes, func(p placed) {
		if r.lost[p.slot] {
			q.codes[p.block-q.first] = chunk.Lost
		} else if q.data != nil {
			blocks = append(blocks, p)
		}
	})
	if err == nil && len(blocks) > 0 {
		slices.SortFunc(blocks, func(a, b placed) int { return cmp.Compare(a.slot, b.slot) })
		runs := r.runs(blocks)
		err = concurrently(len(runs), func(i int) error { return r.readRun(ctx, q, runs[i]) })
	}
	if err != nil {
		return fmt.Errorf("%v: %w", r.index.Identity, err)
	}
	return nil
}

// runs splits blocks, which are in the order of their slots, where they are far apart. A run covers
// at most a unit, which bounds its buffer.
func (r *Reader) runs(blocks []placed) (runs [][]placed) {
	slots, from := &r.index.slots, 0
	start := slots.offset(blocks[0].slot)
	end := start
	for i, b := range blocks {
		offset := slots.offset(b.slot)
		if offset-end > maxGap || offset-start >= unitSize {
			runs, from, start = append(runs, blocks[from:i]), i, offset
		}
		end = offset + slots.size(b.slot)
	}
	return append(runs, blocks[from:])
}

// readRun reads blocks with one pass over the stream. If that fails, the cause may be in a gap, or
// in checksums that only some of the blocks need. So it tries again with fewer blocks.
func (r *Reader) readRun(ctx context.Context, q request, run []placed) error {
	err := r.readTogether(ctx, q, run)
	if len(run) == 1 && q.rest && errors.Is(err, ErrLost) {
		q.codes[run[0].block-q.first] = chunk.Lost
		return nil
	}
	if len(run) == 1 || !errors.Is(err, ErrDamaged) {
		return err
	}
	if err := r.readRun(ctx, q, run[:len(run)/2]); err != nil {
		return err
	}
	return r.readRun(ctx, q, run[len(run)/2:])
}

func (r *Reader) readTogether(ctx context.Context, q request, run []placed) error {
	decoded, err := r.readSlots(ctx, q, run)
	if err != nil || !decoded && !q.checksums {
		return err
	}
	slots, first := &r.index.slots, run[0].slot
	checksums, _, err := r.readRange(ctx, slots.checksumOffset(first), slots.checksumOffset(run[len(run)-1].slot+1))
	if salvaging := r.lost != nil; salvaging && !decoded && errors.Is(err, ErrLost) { // the blocks' own shards have verified them
		for _, b := range run {
			q.codes[b.block-q.first] = chunk.BlockSum(r.index.Chunk, b.block, q.block(b.block))
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("the checksum of block %d: %w", run[0].block, err)
	}
	for _, b := range run {
		code := binary.LittleEndian.Uint32(checksums[(b.slot-first)*chunk.CodeSize:])
		sum, ok := chunk.ToSum(r.index.Chunk, b.block, code, q.block(b.block))
		if !ok {
			return fmt.Errorf("block %d: %w", b.block, ErrMismatch)
		}
		q.codes[b.block-q.first] = sum
	}
	return nil
}

func (r *Reader) readSlots(ctx context.Context, q request, run []placed) (decoded bool, err error) {
	slots, first, last := &r.index.slots, run[0], run[len(run)-1]
	start := slots.offset(first.slot)
	if slots.sizes == nil && consecutive(run) {
		return r.readPages(ctx, start, q.data[int(first.block-q.first)*chunk.BlockSize:][:len(run)*chunk.BlockSize])
	}
	stream, decoded, err := r.readRange(ctx, start, slots.offset(last.slot+1))
	if err != nil {
		return false, err
	}
	for _, b := range run {
		if err := expand(q.block(b.block), stream[slots.offset(b.slot)-start:][:slots.size(b.slot)]); err != nil {
			return false, fmt.Errorf("block %d: %w", b.block, err)
		}
	}
	return decoded, nil
}

// consecutive reports whether blocks follow each other both in the chunk and in the stream.
func consecutive(run []placed) bool {
	for i, b := range run {
		if b != (placed{run[0].block + uint32(i), run[0].slot + uint32(i)}) {
			return false
		}
	}
	return true
}

// readRange returns any part of the stream.
func (r *Reader) readRange(ctx context.Context, start, end int64) (p []byte, decoded bool, err error) {
	aligned := start - start%pageSize
	p = make([]byte, roundUp(end, pageSize)-aligned)
	decoded, err = r.readPages(ctx, aligned, p)
	return p[start-aligned : end-aligned], decoded, err
}

// readPages reads whole pages of the stream.
func (r *Reader) readPages(ctx context.Context, at int64, p []byte) (decoded bool, err error) {
	var plan Plan
	plan.addPages(r.index, at, p)
	pieces := plan.Requests
	var anyDecoded atomic.Bool
	err = concurrently(len(pieces), func(i int) error {
		decoded, err := r.shards.read(ctx, pieces[i].Shard, pieces[i].Offset, pieces[i].Dst)
		if decoded {
			anyDecoded.Store(true)
		}
		return err
	})
	return anyDecoded.Load(), err
}
