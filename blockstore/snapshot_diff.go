package blockstore

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
)

// compareSpan is how many bytes are compared at a time: as many blocks as one call returns codes
// for, or a chunk if that is smaller.
const compareSpan = wire.MaxSums * block.Size

// snapshotDiff is the set of layers by which two snapshots differ. A snapshot reads the layers of
// its file up to its own layer, then those of the file's parent, and so on. In the first file that
// both snapshots read, they differ by the layers that only one of them reads, and below it by
// nothing. All layers of the files before it belong to the difference:
//
//	newer:  file 9, layers 1 to 2  ->  file 5, layers 1 to 3  ->  ...
//	older:  file 7, layer 1        ->  file 5, layers 1 to 6  ->  ...
//	ranges: file 9, 1 to 2;  file 7, 1;  file 5, 4 to 6
type snapshotDiff struct {
	newer   *Snapshot
	ranges  []layerRange // in the order in which the newer snapshot reads them, then those that only the older one reads
	resolve bool         // the codes in the ranges may not be those that the newer snapshot shows
}

// layerRange is a range of layers of one file.
type layerRange struct {
	upto      *Snapshot // the last layer is this snapshot's
	above     *Snapshot // the first layer is the one after this snapshot's; nil: the file's first
	increment bool      // the range is the difference of two snapshots (markLost)
}

// diffOf returns the difference between a snapshot and an older one. It returns nil if they have no
// file in common, or if the second is not older. Only the current state of a volume gets snapshots,
// so the older of two has the lower file number, or in the same file the lower layer.
func diffOf(newer, older *Snapshot) *snapshotDiff {
	if older.file > newer.file || older.file == newer.file && older.layer >= newer.layer {
		return nil
	}
	f, olderLevels := &snapshotDiff{newer: newer}, older.levels()
	for _, a := range newer.levels() {
		at := slices.IndexFunc(olderLevels, func(b *Snapshot) bool { return b.file == a.file })
		if at < 0 {
			f.ranges = append(f.ranges, layerRange{upto: a})
			continue
		}
		switch b := olderLevels[at]; {
		case a.layer > b.layer:
			f.ranges = append(f.ranges, layerRange{upto: a, above: b, increment: true})
		case a.layer < b.layer:
			f.ranges, f.resolve = append(f.ranges, layerRange{upto: b, above: a, increment: true}), true
		}
		for _, b := range olderLevels[:at] {
			f.ranges, f.resolve = append(f.ranges, layerRange{upto: b}), true
		}
		return f
	}
	return nil
}

// contents returns a code for a block of which the client knows only whether it is zeros.
func contents(zeros bool) uint32 {
	if zeros {
		return chunk.Zeros
	}
	return chunk.LeastSum
}

// empty reports whether none of the layers has a chunk in the range.
func (f *snapshotDiff) empty(at, n int64) bool {
	for _, p := range f.ranges {
		for i := at >> p.upto.shift; i <= (at+n-1)>>p.upto.shift; i++ {
			if p.upto.chunk(uint32(i)) != nil {
				return false
			}
		}
	}
	return true
}

// codes returns a code for each block of a range: what the newer snapshot has, if it may differ
// from the older one, else Absent. The code of data is any checksum.
func (f *snapshotDiff) codes(ctx context.Context, at, n int64) ([]uint32, error) {
	codes := make([]uint32, (at+n-1)/block.Size-at/block.Size+1)
	for _, p := range f.ranges {
		if err := p.mark(ctx, at, n, codes); err != nil {
			return nil, err
		}
	}
	if !f.resolve {
		return codes, nil
	}
	e := extents{limit: len(codes) + maxDepth} // a file's end may lie within a block
	if err := f.newer.addExtents(ctx, &e, at, n); err != nil {
		return nil, f.newer.named(err)
	}
	if e.full { // blocks left out would count as unchanged
		return nil, f.newer.named(fmt.Errorf("the %d bytes at offset %d span more than %d extents", n, at, e.limit))
	}
	for _, zeros := range []bool{true, false} { // data last: a block that has some is not zeros
		for _, x := range e.list {
			for b := x.Offset / block.Size; b <= (x.Offset+x.Length-1)/block.Size && x.Zero == zeros; b++ {
				if code := &codes[b-at/block.Size]; *code != chunk.Absent {
					*code = contents(zeros)
				}
			}
		}
	}
	return codes, nil
}

// markLost marks blocks as lost that no layer of the range has. When the last copy of a chunk is
// lost, all of its blocks are marked as lost in its lowest layer, and it is not known which ones
// the layers above had. A damaged marker reads as a checksum, so in a chunk that may have been
// recreated, blocks with data count as changed too.
func (p layerRange) markLost(ctx context.Context, at, n int64, into []uint32) error {
	if p.above == nil {
		return nil // the range includes the lowest layer
	}
	codes, _, err := p.upto.codes(ctx, wire.Call{Op: wire.OpTable}, at, n)
	if err != nil {
		return p.upto.named(err)
	}
	ch := p.upto.chunk(uint32(at >> p.upto.shift))
	recreated := p.increment && ch != nil && ch.recreated
	for i, code := range codes {
		if (code == chunk.Lost || recreated && chunk.HasData(code)) && into[i] == chunk.Absent {
			into[i] = code
		}
	}
	return nil
}

// mark fills in the codes of the range's layers, for blocks without a code.
func (p layerRange) mark(ctx context.Context, at, n int64, into []uint32) error {
	call := wire.Call{Op: wire.OpTable}
	if p.above != nil {
		call = wire.Call{Op: wire.OpTableLayer, Epoch: uint64(p.upto.layer - p.above.layer - 1)}
	}
	for base, end := at/block.Size, at+n; at < end; {
		n := min(end-at, 1<<p.upto.shift-at&(1<<p.upto.shift-1))
		codes, _, err := p.upto.codes(ctx, call, at, n) // no codes if the chunk does not exist
		switch {
		case errors.Is(err, errMerged):
			return p.upto.whichIsDeleted(ctx, p.above, uint32(at>>p.upto.shift))
		case err != nil:
			return p.upto.named(err)
		}
		for i, code := range codes {
			if b := &into[at/block.Size-base+int64(i)]; *b == chunk.Absent && code != chunk.Absent {
				*b = code
			}
		}
		if err := p.markLost(ctx, at, n, into[at/block.Size-base:]); err != nil {
			return err
		}
		at += n
	}
	return nil
}
