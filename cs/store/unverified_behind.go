package store

import (
	"bytes"

	"pstorage/cs/chunk"
)

// Members that have lost more than the source are dropped after its clearing. Before that, they
// help with the blocks that no other member has.

// flushedCopy returns a bad block of a flushed layer, as an Other does (R6flushed). A disk that
// loses power may have dropped synced writes, so data that nothing here confirms is used only if
// the local data or checksum is gone. readable says that w.buf has the local data.
func (w *clearing) flushedCopy(block uint32, readable bool) (best []byte) {
	code, silent := w.code(block), false
	gone := readable && isBlank(w.buf[:]) || code == w.l.format().Erased(block)
	for _, ask := range w.Behind {
		switch got := ask(w.l.num, block); {
		case got == nil:
		case len(got) == 0:
			silent = true
		case len(got) != chunk.BlockSize:
			if len(best) != chunk.BlockSize && bytes.Compare(got, best) > 0 { // any code before Absent
				best = got
			}
		case chunk.Verify(w.r.id, block, code, got), readable && bytes.Equal(got, w.buf[:]):
			return got
		case gone:
			best = got
		}
	}
	if silent {
		return []byte{}
	}
	return best
}

// likelyCopy returns a copy, or a code without data, that may be outdated but agrees with what is
// left of the block here. That is no proof (R23), only better than a block that does not match, so
// no silent replica is waited for. A CRC does not count, because different versions of a block
// often share one. readable says that w.buf has the local data.
func (w *clearing) likelyCopy(block uint32, readable bool) (best []byte) {
	code, mayHaveData := w.code(block), false
	for _, ask := range w.Behind {
		switch got := ask(w.l.num, block); {
		case got != nil && len(got) == 0:
			mayHaveData = true
		case len(got) != chunk.BlockSize:
			if bytes.Compare(got, best) > 0 { // any code before Absent
				best = got
			}
		case chunk.BlockSum(w.r.id, block, got) == code && chunk.BlockCRC(w.r.id, block, got) != code,
			readable && bytes.Equal(got, w.buf[:]):
			return got
		default:
			mayHaveData = true
		}
	}
	if mayHaveData || !readable || !isBlank(w.buf[:]) {
		return nil
	}
	return best
}
