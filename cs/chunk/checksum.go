package chunk

import (
	"hash/crc32"

	"github.com/zeebo/xxh3"
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// crcOnly is set by UseCRCForTests.
var crcOnly bool

// UseCRCForTests makes BlockSum a BlockCRC in the whole process. Only tests may call it, before
// they start. They can make CRCs collide at will, and so check that equal checksums are never taken
// for equal data (R23).
func UseCRCForTests() { crcOnly = true }

// BlockSum returns the checksum of a block, or of a part of one in a request. It mixes the XXH3-64
// of the data with the chunk and the block number, so that a misplaced block does not verify.
// Values that are codes become LeastSum. Part of the format.
func BlockSum(id ID, block uint32, data []byte) uint32 {
	if crcOnly {
		return BlockCRC(id, block, data)
	}
	return asCode(uint32(scramble(xxh3.Hash(data) ^ scramble(scramble(id.File)^id.place(block)))))
}

// BlockCRC returns the checksum of versions 0.1 to 0.4: a CRC32C seeded with the chunk and the
// block number. It is linear, so it cannot tell apart sectors that each end in their own CRC32C, as
// the metadata of file systems does. Part of the format.
func BlockCRC(id ID, block uint32, data []byte) uint32 {
	place := id.place(block)
	switch {
	case canFold && len(data)%foldUnit == 0 && len(data) > 0:
		return asCode(foldSum(id.File, place, data))
	case canMix32 && len(data) == BlockSize:
		return asCode(mixSum32(id.File, place, (*[BlockSize]byte)(data)))
	case canMix && len(data) == BlockSize:
		return asCode(mixSum(id.File, place, (*[BlockSize]byte)(data)))
	}
	return sumWith(seed(id, block), data)
}

// Verify reports whether data matches a checksum of either kind. The kind needs no flag, because
// a BlockSum says nothing about the CRC of the data: any damage passes with a probability of 2^-31.
func Verify(id ID, block, code uint32, data []byte) bool {
	return BlockSum(id, block, data) == code || BlockCRC(id, block, data) == code
}

// ToSum returns the BlockSum of data, and whether data matches code, a checksum of either kind.
func ToSum(id ID, block, code uint32, data []byte) (sum uint32, ok bool) {
	sum = BlockSum(id, block, data)
	return sum, sum == code || BlockCRC(id, block, data) == code
}

// ToCRC converts a checksum for a reader that knows only BlockCRC. If data does not match it, it
// stays as it is, so that the reader detects the damage too.
func ToCRC(id ID, block, code uint32, data []byte) uint32 {
	if BlockSum(id, block, data) != code {
		return code
	}
	return BlockCRC(id, block, data)
}

// WriteNote identifies the change of a block from one checksum to another. Part of the format.
func WriteNote(id ID, block, from, to uint32) uint64 {
	return scramble(scramble(scramble(id.File)^id.place(block)) ^ uint64(from)<<32 ^ uint64(to))
}

func (id ID) place(block uint32) uint64 { return uint64(id.Index) | uint64(block)<<32 }

// seed returns the CRC32C of file, index and block, as 16 bytes little endian. It is written by
// hand because crc32.Update would allocate the bytes on the heap.
func seed(id ID, block uint32) uint32 {
	crc := ^uint32(0)
	for v, n := id.File, 0; n < 8; v, n = v>>8, n+1 {
		crc = castagnoli[byte(crc)^byte(v)] ^ crc>>8
	}
	for v, n := id.place(block), 0; n < 8; v, n = v>>8, n+1 {
		crc = castagnoli[byte(crc)^byte(v)] ^ crc>>8
	}
	return ^crc
}

func sumWith(seed uint32, data []byte) uint32 { return asCode(crc32.Update(seed, castagnoli, data)) }

func asCode(sum uint32) uint32 {
	if HasData(sum) {
		return sum
	}
	return LeastSum
}
