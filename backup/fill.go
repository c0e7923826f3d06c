package backup

import (
	"context"
	"errors"
	"iter"

	"pstorage/backup/stream"
	"pstorage/blockstore/block"
)

// holeSize is the smallest run of zeros that Fill leaves unwritten. Smaller holes would save little
// space, and cost a request each.
const holeSize = 64 << 10

// Blocks yields the data of a disk from an offset on, in ascending order. Ranges that it omits are
// zeros. The data is valid during the call.
type Blocks func(from int64, yield func(offset int64, data []byte) error) error

// Fill writes blocks to a device that reads as zeros, or on which an earlier Fill with the same
// blocks has stopped. It gives the same guarantees as Import.
func Fill(ctx context.Context, s Sink, blocks Blocks) error {
	i := &importer{Sink: s, transfers: newTransfers(), next: s.Upto}
	err := blocks(s.Upto, func(offset int64, data []byte) error {
		for at, run := range NonZero(data, holeSize) {
			if err := i.write(ctx, offset+int64(at), run); err != nil {
				return err
			}
		}
		return nil
	})
	if checkpointErr := i.checkpoint(); err == nil {
		err = checkpointErr
	}
	return err
}

// write copies data and starts to write it, except for the part that an earlier run has written.
func (i *importer) write(ctx context.Context, offset int64, data []byte) error {
	for len(data) > 0 {
		p := i.nextTransfer()
		if err := errors.Join(i.failed, context.Cause(ctx)); err != nil {
			return err
		}
		n := int64(copy(p.buffer, data))
		if offset+n > i.Upto {
			if err := i.apply(p, stream.Record{Kind: stream.Data, Offset: offset, Length: n}); err != nil {
				return err
			}
		}
		offset, data = offset+n, data[n:]
	}
	return nil
}

// NonZero divides data into units, and yields each run of units that are not all zeros, with its
// offset in data.
func NonZero(data []byte, unit int) iter.Seq2[int, []byte] {
	return func(yield func(int, []byte) bool) {
		for start := 0; start < len(data); start += unit {
			end := start
			for end < len(data) && !block.IsZero(data[end:min(end+unit, len(data))]) {
				end = min(end+unit, len(data))
			}
			if end > start && !yield(start, data[start:end]) {
				return
			}
			start = end
		}
	}
}
