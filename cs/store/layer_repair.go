package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
)

// errUnexamined marks a read error that has kept repairFile from judging a file.
var errUnexamined = errors.New("cannot examine the file")

// repairFile repairs the size and the header of a file that has its whole table, and describes what
// it did. If the table itself was cut off, the file stays as it is, since the missing part would
// read as zeros.
func repairFile(f disk.File, h chunk.Header) (did string, err error) {
	size, err := f.Size()
	if err == nil && size < chunk.HeaderSize+chunk.TableSize(h.Blocks) {
		return "", nil
	}
	head := make([]byte, chunk.CodeOffset(h.Blocks))
	if err == nil {
		_, err = f.ReadAt(head, 0)
	}
	if err != nil {
		return "", fmt.Errorf("%w: %w", errUnexamined, err)
	}
	h, foreign, broken := headerOf(f, head, h)
	if foreign {
		return "", nil
	}
	codes, err := readTable(f, h, &orphanCheck{})
	if err != nil {
		return "", fmt.Errorf("%w: %w", errUnexamined, err)
	}
	if broken && !proven(f, h, codes, size) {
		return "", nil
	}
	if h, err = eraseCutOff(f, h, codes, size); err != nil {
		return "", err
	}
	if size != h.FileSize() {
		if err := f.Truncate(h.FileSize()); err != nil {
			return "", err
		}
		did = fmt.Sprintf("size corrected from %d to %d bytes", size, h.FileSize())
	}
	if broken {
		if err := writeHeader(f, h); err != nil {
			return did, err
		}
		did = strings.TrimPrefix(did+"; header rewritten", "; ")
	}
	return did, f.Sync()
}

// eraseCutOff durably erases the entries of the blocks that a short file has lost, and returns the
// new header. After a crash, their checksums over holes would pass for interrupted first writes.
// The pages are guarded first, because an erased entry means Absent until then.
func eraseCutOff(f disk.File, h chunk.Header, codes []uint32, size int64) (chunk.Header, error) {
	erased := slices.Clone(codes)
	var pages chunk.Pages
	for block := range h.Blocks {
		if chunk.HasData(codes[block]) && h.DataOffset(block+1) > size {
			erased[block] = h.Erased(block)
			pages |= chunk.PageOf(block)
		}
	}
	if pages == 0 {
		return h, nil
	}
	if err := storePages(f, h, pages&^h.Guarded, codes); err != nil {
		return h, err
	}
	h.Guarded |= pages
	if err := writeHeader(f, h); err != nil {
		return h, err
	}
	if err := f.Sync(); err != nil {
		return h, err
	}
	return h, storePages(f, h, pages, erased)
}

// storePages durably writes some pages of a table.
func storePages(f disk.File, h chunk.Header, pages chunk.Pages, codes []uint32) error {
	p, n := make([]byte, chunk.BlockSize), min(tablePage, h.Blocks)
	for first := uint32(0); first < h.Blocks; first += n {
		if !pages.Has(first) {
			continue
		}
		if err := storeCodes(f, &h, first, chunk.EncodeCodes(p, codes[first:first+n])); err != nil {
			return err
		}
	}
	return f.Sync()
}

// headerOf decodes a file's header and table, p. foreign: the file may be another layer, which its
// checksums would not show; broken: the header is not that of the chunk, and h is inferred.
func headerOf(f disk.File, p []byte, want chunk.Header) (h chunk.Header, foreign, broken bool) {
	if have, err := chunk.DecodeHeader(p); err == nil && have.ID == want.ID {
		return have, !have.SameFile(want), false
	}
	entries := make([]uint32, want.Blocks)
	chunk.DecodeCodes(entries, p[chunk.HeaderSize:])
	want.Legacy = true // which accepts both forms on the other pages
	for block := range want.Blocks {
		if !chunk.HasData(want.Entry(block, entries[block])) { // a marker
			want.Guarded |= chunk.PageOf(block)
		}
	}
	for first := uint32(0); first < want.Blocks; first += tablePage { // a used page may have been zeroed with the header
		page := p[chunk.CodeOffset(first):chunk.CodeOffset(min(first+tablePage, want.Blocks))]
		if hole, err := f.Hole(chunk.CodeOffset(first), disk.RawUnit); isBlank(page) && (!hole || err != nil) {
			want.Guarded |= chunk.PageOf(first)
		}
	}
	return want, false, true
}

// proven reports whether a table belongs to this file. Checksums depend only on the chunk, so a
// minority of torn or corrupt blocks is tolerated only beside markers, which also depend on the
// layer. Erased entries and those of blocks that were cut off show nothing.
func proven(f disk.File, h chunk.Header, codes []uint32, size int64) bool {
	codes, sums, markers := slices.Clone(codes), 0, 0
	for block, code := range codes {
		switch block := uint32(block); {
		case code == h.Erased(block), chunk.HasData(code) && h.DataOffset(block+1) > size:
			codes[block] = chunk.Absent
		case chunk.HasData(code):
			sums++
		case h.Guarded.Has(block):
			markers++
		}
	}
	bad := len(badBlocks(f, h, codes))
	return 2*bad < sums+markers && (bad == 0 || markers > 0)
}
