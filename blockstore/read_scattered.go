package blockstore

import (
	"context"
	"errors"

	"pstorage/blockstore/block"
	"pstorage/cs/wire"
)

// Replicas that refuse a read may be damaged in different blocks. The read is then halved until a
// replica can serve each part. The halves are read in turn, and the first error ends the read, so
// a block that is bad everywhere costs only a few more calls.

// errScattered means that several replicas have refused a read of several blocks.
var errScattered = errors.New("no replica can serve the whole read")

// mayBeScattered reports whether the parts of a read that replicas have refused may be readable.
func mayBeScattered(refusals int, length uint32) bool { return refusals > 1 && length > block.Size }

// halves divides a window of at least two blocks.
func (w window) halves() [2]window {
	n := len(w.data) / block.Size / 2 * block.Size
	return [2]window{{w.at, w.data[:n]}, {w.at + int64(n), w.data[n:]}}
}

// readScattered serves a fragment in halves. Its range stays locked, so that it sees all of an
// atomic write or nothing.
func (v *Volume) readScattered(f *fragment) {
	for _, half := range v.window(f).halves() {
		r := &block.Request{Op: block.Read, Flags: internal | partOfRead, Offset: half.at, Length: int64(len(half.data)), Data: half.data}
		v.runLocked(r)
		if f.err = r.Err; f.err != nil {
			break
		}
	}
	if f.err == nil {
		f.copyOut()
	}
	b := v.newBatch()
	v.finishRead(b, f)
	v.finishBatch(b)
}

// readScattered reads the wanted blocks of a piece in halves.
func (s *Snapshot) readScattered(ctx context.Context, p piece, has wire.BlockSet) error {
	for _, half := range p.halves() {
		for part := range half.pieces(p.wanted().And(half.blocks()), has, maxHidden) {
			if err := s.readPiece(ctx, part, has); err != nil {
				return err
			}
		}
	}
	return nil
}
