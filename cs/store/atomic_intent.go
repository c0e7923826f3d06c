package store

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
)

// intent has the new codes and data of the blocks of an atomic write. It is in the database while
// the chunk file may have only some of them.
//
//	0 u8 format (1)  1 [3] zero  4 u32 layer  8 u32 first block  12 u32 blocks
//	16 u32 per block: its code, then the data of those that have some, then u32 CRC32C of all before
type intent struct {
	layer uint32
	first uint32
	codes []uint32
	data  []byte
}

const (
	intentFormat = 1
	intentFixed  = 16
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (in intent) encode() []byte {
	le := binary.LittleEndian
	b := make([]byte, intentFixed, intentFixed+len(in.codes)*chunk.CodeSize+len(in.data)+4)
	b[0] = intentFormat
	le.PutUint32(b[4:], in.layer)
	le.PutUint32(b[8:], in.first)
	le.PutUint32(b[12:], uint32(len(in.codes)))
	for _, c := range in.codes {
		b = le.AppendUint32(b, c)
	}
	b = append(b, in.data...)
	return le.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// decodeIntent decodes an intent of the given chunk. The result does not refer to b.
func decodeIntent(id chunk.ID, b []byte) (in intent, err error) {
	le := binary.LittleEndian
	end := len(b) - 4
	if end < intentFixed || le.Uint32(b[end:]) != crc32.Checksum(b[:end], castagnoli) || b[0] != intentFormat || b[1]|b[2]|b[3] != 0 {
		return in, fmt.Errorf("%w: invalid intent record of %d bytes", ErrFormat, len(b))
	}
	in = intent{layer: le.Uint32(b[4:]), first: le.Uint32(b[8:])}
	n := uint64(le.Uint32(b[12:]))
	if n == 0 || n > MaxAtomic || uint64(in.first)+n > chunk.MaxBlocks || uint64(end-intentFixed) < n*chunk.CodeSize {
		return in, fmt.Errorf("%w: invalid intent record for blocks %d+%d", ErrFormat, in.first, n)
	}
	for i := range n {
		in.codes = append(in.codes, le.Uint32(b[intentFixed+i*chunk.CodeSize:]))
	}
	in.data = append([]byte(nil), b[intentFixed+n*chunk.CodeSize:end]...)
	if _, err := blocksOf(id, in.first*chunk.BlockSize, in.codes, in.data); err != nil {
		return in, fmt.Errorf("%w: intent record: %w", ErrFormat, err)
	}
	return in, nil
}

// runs yields the intent in parts: runs of blocks that all have data, or all have the same code
// without data.
func (in intent) runs(yield func(intent) bool) {
	for len(in.codes) > 0 {
		n, bytes := runLength(in.codes), 0
		if chunk.HasData(in.codes[0]) {
			bytes = n * chunk.BlockSize
		}
		if !yield(intent{in.layer, in.first, in.codes[:n], in.data[:bytes]}) {
			return
		}
		in = intent{in.layer, in.first + uint32(n), in.codes[n:], in.data[bytes:]}
	}
}

// record returns a run as a record of the journal, newer than all others.
func (in intent) record(id chunk.ID) *journal.Record {
	rec := &journal.Record{ID: id, Layer: in.layer, First: in.first, Blocks: uint32(len(in.codes)), Code: in.codes[0], Seq: math.MaxUint64}
	if len(in.data) > 0 {
		rec.Code, rec.Sums, rec.Data = 0, in.codes, in.data
	}
	return rec
}

// recoverIntents carries out the atomic writes that were in progress when the process ended,
// durably. It runs after the journal's replay, because the journal's records of these blocks are
// older, or belong to the same write. It keeps was up to date with the database.
func (s *Store) recoverIntents(was *saved, db disk.StateDB) error {
	if len(was.intents) == 0 {
		return nil
	}
	p := &replayer{s: s, was: was, db: db}
	var list []redo
	for id, in := range was.intents {
		if !p.wanted(in.record(id)) {
			continue
		}
		list = append(list, redo{layerKey{id, in.layer}, func(apply func(*journal.Record) error) error {
			for run := range in.runs {
				if err := apply(run.record(id)); err != nil {
					return err
				}
			}
			return nil
		}})
	}
	if err := p.all(list); err != nil {
		return err
	}
	var gone []disk.Change
	for id := range was.intents {
		gone = append(gone, disk.Change{Key: idKey(kindIntent, id)})
	}
	s.logger.Info("interrupted atomic writes completed", "chunks", len(gone), "failed", p.failed)
	was.intents = nil
	return db.Commit(gone)
}
