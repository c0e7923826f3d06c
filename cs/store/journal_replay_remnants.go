package store

import (
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/journal"
)

// # Remnants
//
// A replay ends at the first incomplete record. If the disk has damaged one of the last records
// after it was flushed, older records would overwrite the newer blocks in the chunk files. So the
// store first collects the heads of the records from there on. Where a chunk file has a block that
// such a record wrote, the replay writes that block again in place of the older one. The record's
// tag decides, since a block from before all records may have the same checksum (R23).
//
// This takes one more pass over the journal, so it is done only for internal ones, which are small.

// findRemnants collects the remnants of the journal by block.
func (p *replayer) findRemnants() error {
	if _, err := p.s.journal.Replay(func(*journal.Record) error { return nil }); err != nil {
		return err
	}
	p.remnants = map[journaled][]journal.Record{}
	for _, r := range p.s.journal.Remnants() {
		for i := range r.Blocks {
			at := journaled{layerKey{r.ID, r.Layer}, r.First + i}
			p.remnants[at] = append(p.remnants[at], r.Part(i, 1))
		}
	}
	return nil
}

// apply applies a record to a file, except for blocks in which the file has what a remnant wrote.
func (p *replayer) apply(f *replayFile, r *journal.Record) error {
	from := uint32(0)
	for i := uint32(0); i < r.Blocks && len(p.remnants) > 0; i++ {
		newer := p.newerBlock(f, journaled{layerKey{r.ID, r.Layer}, r.First + i})
		if newer == nil {
			continue
		}
		if err := f.applyPart(r, from, i); err != nil {
			return err
		}
		if err := f.apply(newer); err != nil {
			return err
		}
		from = i + 1
	}
	return f.applyPart(r, from, r.Blocks)
}

// applyPart applies the blocks of a record between two indices.
func (f *replayFile) applyPart(r *journal.Record, from, to uint32) error {
	if from == to {
		return nil
	}
	part := r.Part(from, to-from)
	return f.apply(&part)
}

// newerBlock returns a block of the file as a record, if it is what one of its remnants wrote.
func (p *replayer) newerBlock(f *replayFile, at journaled) *journal.Record {
	if len(p.remnants[at]) == 0 || at.block >= f.h.Blocks {
		return nil
	}
	raw, code := make([]byte, chunk.CodeSize), make([]uint32, 1)
	if err := readCodes(f.f, &f.h, at.block, raw); err != nil {
		return nil
	}
	chunk.DecodeCodes(code, raw)
	for _, r := range p.remnants[at] {
		if r.Sums == nil && r.Code == code[0] {
			return &r
		}
		if !slices.Equal(r.Sums, code) {
			continue
		}
		r.Data = make([]byte, chunk.BlockSize)
		if _, err := f.f.ReadAt(r.Data, f.h.DataOffset(at.block)); err == nil && p.s.journal.Wrote(&r, r.Data) {
			return &r
		}
	}
	return nil
}
