package blockstore

import (
	"iter"

	"pstorage/blockstore/block"
	"pstorage/cs/wire"
)

// maxHidden is how many unwanted blocks in a row a call reads along with the wanted ones. A longer
// run costs more to transfer than another call.
const maxHidden = 16

// window is the destination of a read: whole blocks within one aligned unit of wire.MaxData bytes.
// It therefore lies in one chunk at every level of a clone's chain, whatever their chunk sizes.
// Calls to several levels fill it at once, each with the blocks that the others skip.
type window struct {
	at   int64 // offset in the volume
	data []byte
}

// allBlocks is the set of all blocks of a unit.
var allBlocks = wire.BlockRange(0, wire.MaxData/block.Size-1)

// unitOf returns the blocks of the unit around a block that are set in a bitmap.
func unitOf(bitmap []uint64, no uint32) (s wire.BlockSet) {
	if bitmap != nil {
		copy(s[:], bitmap[int(no/64)/len(s)*len(s):])
	}
	return s
}

// first returns the number of the window's first block in its unit.
func (w window) first() uint32 { return uint32(w.at % wire.MaxData / block.Size) }

func (w window) end() int64 { return w.at + int64(len(w.data)) }

// before returns the window's blocks that begin before an offset of the volume.
func (w window) before(limit int64) wire.BlockSet {
	if limit <= w.at {
		return wire.BlockSet{}
	}
	n := wholeBlocks(min(limit, w.end())-w.at) / block.Size
	return wire.BlockRange(w.first(), w.first()+uint32(n)-1)
}

func (w window) blocks() wire.BlockSet { return w.before(w.end()) }

// part returns the blocks from first to last, which are numbers in the unit.
func (w window) part(first, last uint32) window {
	from := int64(first-w.first()) * block.Size
	return window{w.at + from, w.data[from:][:(last-first+1)*block.Size]}
}

// clearFrom zeroes the bytes of some blocks that lie at or beyond an offset of the volume.
func (w window) clearFrom(limit int64, blocks wire.BlockSet) {
	if limit >= w.end() {
		return
	}
	for no, ok := blocks.Next(0); ok; no, ok = blocks.Next(no + 1) {
		b := w.part(no, no)
		clear(b.data[min(max(limit-b.at, 0), block.Size):])
	}
}

// piece is the part of a window that one call reads.
type piece struct {
	window
	skip wire.BlockSet // blocks within the part that are not wanted from this call
}

func (p piece) wanted() wire.BlockSet { return p.blocks().Without(p.skip) }

// pieces divides the wanted blocks of a level among as few calls as pays. Absent blocks between
// them cost nothing. A call ends before more than hidden blocks that the level has in vain.
func (w window) pieces(want, has wire.BlockSet, hidden int) iter.Seq[piece] {
	return func(yield func(piece) bool) {
		for first, ok := want.Next(0); ok; {
			last, inVain := first, 0
			for no, more := has.Next(first + 1); more && inVain <= hidden; no, more = has.Next(no + 1) {
				if inVain++; want.Has(no) {
					last, inVain = no, 0
				}
			}
			if !yield(piece{w.part(first, last), wire.BlockRange(first, last).Without(want)}) {
				return
			}
			first, ok = want.Next(last + 1)
		}
	}
}
