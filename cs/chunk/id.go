package chunk

import "fmt"

// BlockSize is the unit of presence, checksum and copy-on-write, in bytes. Part of the format.
const BlockSize = 4096

// Codes of the table. Any other value is a block's checksum. Part of the format.
const (
	Absent uint32 = 0 // not in this layer: read it from the layer below; without one, it is zeros
	Zeros  uint32 = 1 // zeros, which take no space
	Lost   uint32 = 2 // no good copy was left: reads fail until the whole block is written or zeroed

	// LeastSum replaces checksums that are smaller, and so would look like a code.
	LeastSum uint32 = 3
)

// HasData tells whether a block with this code has data; the code is then their checksum.
func HasData(code uint32) bool { return code >= LeastSum }

// ReadsZero tells whether a block with this code reads as zeros if no lower layer has it.
func ReadsZero(code uint32) bool { return code <= Zeros }

// Pack moves the blocks that have data, according to their codes, together in place, and returns
// them.
func Pack(codes []uint32, data []byte) []byte {
	to := 0
	for i, code := range codes {
		if !HasData(code) {
			continue
		}
		if from := i * BlockSize; from != to {
			copy(data[to:], data[from:from+BlockSize])
		}
		to += BlockSize
	}
	return data[:to]
}

// ID identifies a chunk by its file, whose number is never used again, and its index in the file.
type ID struct {
	File  uint64
	Index uint32
}

func (id ID) String() string { return fmt.Sprintf("%d.%d", id.File, id.Index) }
