package store

import (
	"bytes"

	"pstorage/cs/chunk"
)

// Members that have lost more than the source are dropped after its clearing. Before that, they
// help with the blocks that no other member has.

// answers is what those members have of one block.
type answers struct {
	copies [][]byte // verified data
	code   []byte   // an encoded code without data, or nil
	silent bool     // a member has not answered
}

func (w *clearing) askBehind(block uint32) (a answers) {
	for _, ask := range w.Behind {
		switch got := ask(w.l.num, block); {
		case len(got) == chunk.BlockSize:
			a.copies = append(a.copies, got)
		case got != nil && len(got) == 0:
			a.silent = true
		case bytes.Compare(got, a.code) > 0: // any code before Absent
			a.code = got
		}
	}
	return a
}

// flushedCopy returns a bad block of a flushed layer, as an Other does (R6flushed). A disk that
// loses power may have dropped synced writes, so data that nothing here confirms is used only if
// the local data or checksum is gone. readable says that w.buf has the local data.
func (w *clearing) flushedCopy(block uint32, a answers, readable bool) []byte {
	code := w.code(block)
	for _, got := range a.copies {
		if chunk.Verify(w.r.id, block, code, got) || readable && bytes.Equal(got, w.buf[:]) {
			return got
		}
	}
	switch gone := readable && isBlank(w.buf[:]) || code == w.l.format().Erased(block); {
	case a.silent:
		return []byte{}
	case gone && len(a.copies) > 0:
		return a.copies[0]
	}
	return a.code
}

// likelyCopy returns a copy, or a code without data, that may be outdated but agrees with what is
// left of the block here. That is no proof (R23), only better than a block that does not match. A
// CRC does not count, because different versions of a block often share one. readable says that
// w.buf has the local data.
func (w *clearing) likelyCopy(block uint32, a answers, readable bool) []byte {
	code := w.code(block)
	for _, got := range a.copies {
		hashed := chunk.BlockSum(w.r.id, block, got) == code && chunk.BlockCRC(w.r.id, block, got) != code
		if hashed || readable && bytes.Equal(got, w.buf[:]) {
			return got
		}
	}
	if a.silent || len(a.copies) > 0 || !readable || !isBlank(w.buf[:]) {
		return nil
	}
	return a.code
}
