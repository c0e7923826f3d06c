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
// store first collects the checksums of the records from there on. Where a chunk file has a block
// with such a checksum, the replay writes that block again in place of the older one.
//
// This takes one more pass over the journal, so it is done only for internal ones, which are small.

// findRemnants collects the codes that the remnants of the journal give to blocks.
func (p *replayer) findRemnants() error {
	if _, err := p.s.journal.Replay(func(*journal.Record) error { return nil }); err != nil {
		return err
	}
	p.remnants = map[journaled][]uint32{}
	for _, r := range p.s.journal.Remnants() {
		for i := range r.Blocks {
			at, code := journaled{layerKey{r.ID, r.Layer}, r.First + i}, r.Code
			if r.Sums != nil {
				code = r.Sums[i]
			}
			p.remnants[at] = append(p.remnants[at], code)
		}
	}
	return nil
}

// apply applies a record to a file, except for blocks in which the file has what a remnant wrote.
func (p *replayer) apply(f *replayFile, r *journal.Record) error {
	from := uint32(0)
	for i := uint32(0); i < r.Blocks && len(p.remnants) > 0; i++ {
		newer := f.blockWith(r.First+i, p.remnants[journaled{layerKey{r.ID, r.Layer}, r.First + i}])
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

// blockWith returns a block of the file as a record, if it is readable and has one of these codes.
func (f *replayFile) blockWith(block uint32, codes []uint32) *journal.Record {
	if len(codes) == 0 || block >= f.h.Blocks {
		return nil
	}
	raw, code := make([]byte, chunk.CodeSize), make([]uint32, 1)
	if _, err := f.f.ReadAt(raw, chunk.CodeOffset(block)); err != nil {
		return nil
	}
	if f.h.DecodeCodes(code, raw); !slices.Contains(codes, code[0]) {
		return nil
	}
	if !chunk.HasData(code[0]) {
		return &journal.Record{First: block, Blocks: 1, Code: code[0]}
	}
	data := make([]byte, chunk.BlockSize)
	if _, err := f.f.ReadAt(data, f.h.DataOffset(block)); err != nil || !chunk.Verify(f.h.ID, block, code[0], data) {
		return nil
	}
	return &journal.Record{First: block, Blocks: 1, Sums: code, Data: data}
}
