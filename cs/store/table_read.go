package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// sectorCodes is the number of codes in the smallest unit that a disk loses.
const sectorCodes = smallestBlock / chunk.CodeSize

// pageCodes is a page of a table, or the whole of a shorter table, as chunk.EncodeCodes writes it.
type pageCodes []byte

func (p pageCodes) code(block uint32) uint32 {
	return binary.LittleEndian.Uint32(p[block%tablePage*chunk.CodeSize:])
}

func (p pageCodes) set(block, code uint32) {
	binary.LittleEndian.PutUint32(p[block%tablePage*chunk.CodeSize:], code)
}

// readCodes reads the codes of the blocks from first on, without looking at their data.
func readCodes(f disk.File, h *chunk.Header, first uint32, p []byte) error {
	_, err := f.ReadAt(p, chunk.CodeOffset(first))
	if err == nil {
		h.DecodeTable(p, first)
	}
	return err
}

// read reads the page that begins with a block's code. If it is not guarded, the entries that claim
// that a block has no data are checked against the file.
//
// An orphan is a block of a legacy file that has data although its entry is zero. Either the entry
// was zeroed, or an operation was interrupted before it wrote the code.
func (p pageCodes) read(f disk.File, h *chunk.Header, first uint32) (orphans []uint32, err error) {
	if h.Guarded.Has(first) {
		return nil, readCodes(f, h, first, p)
	}
	if _, err := f.ReadAt(p, chunk.CodeOffset(first)); err != nil {
		return nil, err
	}
	entries, data := slices.Clone(p), scratches.Get().(*scratch)
	defer scratches.Put(data)
	h.DecodeTable(p, first)
	unsure := func(block uint32) bool { return entries.code(block) == 0 || h.Plain() && !chunk.HasData(p.code(block)) }
	err = eachAllocated(f, h, first, uint32(len(p)/chunk.CodeSize), unsure, func(block uint32) {
		_, err := f.ReadAt(data.block[:], h.DataOffset(block))
		switch sum := h.Entry(block, p.code(block)); {
		case err == nil && chunk.Verify(h.ID, block, sum, data.block[:]):
			p.set(block, sum)
		case h.Plain() && entries.code(block) == 0 && (err != nil || !isBlank(data.block[:])):
			orphans = append(orphans, block)
		}
	})
	return orphans, err
}

// eachAllocated visits those of n blocks that are wanted and are not holes.
func eachAllocated(f disk.File, h *chunk.Header, first, n uint32, wanted func(uint32) bool, visit func(uint32)) error {
	for end := first + n; first < end; first++ {
		stop := first
		for stop < end && wanted(stop) {
			stop++
		}
		if err := bisectHoles(f, h, first, stop-first, visit); err != nil {
			return err
		}
		first = stop
	}
	return nil
}

// bisectHoles visits those of n blocks that are not holes. Usually one system call finds none.
func bisectHoles(f disk.File, h *chunk.Header, first, n uint32, visit func(uint32)) error {
	if n == 0 {
		return nil
	}
	if hole, err := f.Hole(h.DataOffset(first), int64(n)*chunk.BlockSize); hole || err != nil {
		return err
	}
	if n == 1 {
		visit(first)
		return nil
	}
	if err := bisectHoles(f, h, first, n/2, visit); err != nil {
		return err
	}
	return bisectHoles(f, h, first+n/2, n-n/2, visit)
}

// orphanCheck decides which orphans are damage, in a replica that no crash has left unverified.
type orphanCheck struct {
	fs   disk.FS
	dir  string
	rec  record
	gone LayerSet
}

func (s *Store) orphanCheck(r *replica) *orphanCheck {
	return &orphanCheck{s.fs, s.dir, r.record(), r.file.goneLayers()}
}

// erase gives the damaged entries of a page the code that they would have on a guarded page. Those
// are all absent blocks in the sector of an orphan, or on its page if that is zero: any of them may
// have been a discarded one.
//
// An interrupted unpacking leaves orphans too. Only the pack shows that (verifying.repairFromPack),
// so above a pack an orphan says nothing about its neighbors.
func (o *orphanCheck) erase(p pageCodes, f disk.File, h *chunk.Header, orphans []uint32) error {
	orphans, err := o.withoutMerged(f, h, orphans)
	for _, block := range orphans {
		first, n := block/sectorCodes*sectorCodes, uint32(sectorCodes)
		if o.rec.pack.exists() {
			first, n = block, 1
		} else if isBlank(p) {
			first, n = block/tablePage*tablePage, uint32(len(p)/chunk.CodeSize)
		}
		for i := range n {
			if p.code(first+i) == chunk.Absent {
				p.set(first+i, h.Erased(first+i))
			}
		}
	}
	return err
}

// withoutMerged removes what an interrupted merge may have left: blocks of a deleted snapshot that
// the next layer hides, and copies of the blocks that show through from a deleted snapshot.
func (o *orphanCheck) withoutMerged(f disk.File, h *chunk.Header, orphans []uint32) ([]uint32, error) {
	layers := o.rec.layers
	own := slices.IndexFunc(layers, func(num uint32) bool { return o.rec.file(num) == h.Layer })
	for _, i := range []int{own - 1, own + 1} {
		if len(orphans) == 0 || own < 0 || i < 0 || i == len(layers) || o.gone.Next(layers[i]) != o.gone.Next(layers[own]) {
			continue
		}
		other, err := o.fs.Open(o.dir + "/" + layerName(h.ID, o.rec.file(layers[i])))
		if err != nil {
			return nil, err
		}
		codes := make(pageCodes, min(tablePage, h.Blocks)*chunk.CodeSize)
		header, err := checkHeader(other, chunk.Header{ID: h.ID, Layer: o.rec.file(layers[i]), Blocks: h.Blocks})
		if err == nil {
			err = readCodes(other, &header, orphans[0]/tablePage*tablePage, codes)
		}
		orphans = slices.DeleteFunc(orphans, func(block uint32) bool {
			return codes.code(block) != chunk.Absent && (i > own || isCopy(f, other, h.DataOffset(block)))
		})
		if err = errors.Join(err, other.Close()); err != nil {
			return nil, err
		}
	}
	return orphans, nil
}

// isCopy reports whether a block is a copy, perhaps unfinished, of the same block in another file.
func isCopy(f, source disk.File, off int64) bool {
	ours, theirs := make([]byte, chunk.BlockSize), make([]byte, chunk.BlockSize)
	_, err := f.ReadAt(ours, off)
	if err == nil {
		_, err = source.ReadAt(theirs, off)
	}
	return err == nil && bytes.HasPrefix(theirs, bytes.TrimRight(ours, "\x00"))
}

// readTable reads all codes of a file. If o is nil, orphans are absent.
func readTable(f disk.File, h chunk.Header, o *orphanCheck) ([]uint32, error) {
	n := min(tablePage, h.Blocks)
	codes, p := make([]uint32, h.Blocks), make(pageCodes, n*chunk.CodeSize)
	for first := uint32(0); first < h.Blocks; first += n {
		orphans, err := p.read(f, &h, first)
		if err == nil && o != nil {
			err = o.erase(p, f, &h, orphans)
		}
		if err != nil {
			return nil, fmt.Errorf("block table: %w", err)
		}
		chunk.DecodeCodes(codes[first:first+n], p)
	}
	return codes, nil
}
