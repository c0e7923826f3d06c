package chunk

import "encoding/binary"

// PageCodes is the number of codes in one page of a table. Part of the format.
const PageCodes = BlockSize / CodeSize

// Pages is a set of pages of a table, with one bit for each.
type Pages uint64

// PageOf returns the page that has a block's code.
func PageOf(block uint32) Pages { return 1 << (block / PageCodes) }

// AllPages returns all pages of the table of a chunk.
func AllPages(blocks uint32) Pages { return PageOf(blocks-1)<<1 - 1 }

// Has reports whether a block's code is on one of the pages.
func (p Pages) Has(block uint32) bool { return p&PageOf(block) != 0 }

// Constants of the markers. Part of the format.
const (
	markerBits = 0x80008000 // set in every marker, so that no bit flip turns a plain code into one
	zerosFlips = 0x5a5a5a5a // the bits in which a marker differs from that of Absent
	lostFlips  = 0x3c3c3c3c
)

// markers derives the markers of one file.
type markers uint64

func (h Header) markers() markers {
	return markers(scramble(scramble(h.ID.File) ^ uint64(h.ID.Index)<<32 ^ uint64(h.Layer)))
}

// scramble makes every bit of the result depend on every bit of x.
func scramble(x uint64) uint64 {
	const odd = 0x9e3779b97f4a7c15
	x = (x ^ x>>32) * odd
	x = (x ^ x>>29) * odd
	return x ^ x>>32
}

// swap exchanges the codes without data for their markers, and the reverse.
func (m markers) swap(block, v uint32) uint32 {
	absent := uint32(scramble(uint64(m)+uint64(block))) | markerBits
	switch v {
	case Absent:
		return absent
	case Zeros:
		return absent ^ zerosFlips
	case Lost:
		return absent ^ lostFlips
	case absent:
		return Absent
	case absent ^ zerosFlips:
		return Zeros
	case absent ^ lostFlips:
		return Lost
	}
	return v
}

// Entry returns the table entry that stores a block's code.
func (h Header) Entry(block, code uint32) uint32 { return h.markers().swap(block, code) }

// Erased returns the code that a zeroed entry has on a guarded page. It is a checksum, which the
// block's data does not match.
func (h Header) Erased(block uint32) uint32 { return h.Entry(block, Absent) }

// EncodeTable converts codes, as EncodeCodes writes them, in place to the entries of the blocks
// from first on, and returns p.
func (h Header) EncodeTable(p []byte, first uint32) []byte {
	m := h.markers()
	for rest := p; len(rest) >= CodeSize; rest, first = rest[CodeSize:], first+1 {
		binary.LittleEndian.PutUint32(rest, m.swap(first, binary.LittleEndian.Uint32(rest)))
	}
	return p
}

// DecodeTable is the reverse of EncodeTable. On a page that is not guarded, a code without data may
// also stand for the checksum that equals its marker, which only the block's data can show.
func (h Header) DecodeTable(p []byte, first uint32) []byte {
	m, plain := h.markers(), h.maxPlain()
	for rest := p; len(rest) >= CodeSize; rest, first = rest[CodeSize:], first+1 {
		if entry := binary.LittleEndian.Uint32(rest); entry > plain || h.Guarded.Has(first) {
			binary.LittleEndian.PutUint32(rest, m.swap(first, entry))
		}
	}
	return p
}

// Stores reports whether an entry is a valid way to store a block's code.
func (h Header) Stores(block, entry, code uint32) bool {
	if entry == code && !h.Guarded.Has(block) && (HasData(code) || code <= h.maxPlain()) {
		return true
	}
	return entry == h.Entry(block, code)
}

// maxPlain returns the highest code without data that needs no marker on an unguarded page.
func (h Header) maxPlain() uint32 {
	switch {
	case !h.Plain():
		return Absent
	case h.Lossy:
		return Lost
	}
	return Zeros
}
