package pack

import (
	"fmt"
	"sync"

	"github.com/klauspost/compress/zstd"

	"pstorage/cs/chunk"
)

const (
	// slotUnit is the granularity of a slot's size, which therefore fits into a byte.
	slotUnit = 16
	// markInterval is the number of slots between two whose offset is kept in memory.
	markInterval = 64
	// minSaving is more than a compressed slot adds to the indexes, so compression never costs space.
	minSaving = 128
	// wholeBlock is the size code of a slot that is not compressed.
	wholeBlock = chunk.BlockSize/slotUnit - 1
)

// slots says where each data block is in the stream.
type slots struct {
	count uint32
	sizes []byte   // in slot units, minus one; nil: no block is compressed
	marks []uint32 // offsets, in slot units
}

func newSlots(count uint32, sizes []byte) slots {
	s := slots{count: count, sizes: sizes}
	if sizes == nil {
		return s
	}
	s.marks = make([]uint32, 1, count/markInterval+1)
	offset := uint32(0)
	for i, size := range sizes {
		if offset += uint32(size) + 1; (i+1)%markInterval == 0 {
			s.marks = append(s.marks, offset)
		}
	}
	return s
}

// offset returns the start of a slot. For count, that is the end of the last one.
func (s *slots) offset(slot uint32) int64 {
	if s.sizes == nil {
		return int64(slot) * chunk.BlockSize
	}
	units := int64(s.marks[slot/markInterval])
	for _, size := range s.sizes[slot-slot%markInterval : slot] {
		units += int64(size) + 1
	}
	return units * slotUnit
}

func (s *slots) size(slot uint32) int64 {
	if s.sizes == nil {
		return chunk.BlockSize
	}
	return (int64(s.sizes[slot]) + 1) * slotUnit
}

func (s *slots) checksumOffset(slot uint32) int64 {
	return s.offset(s.count) + int64(slot)*chunk.CodeSize
}

func (s *slots) streamLength() int64 { return s.checksumOffset(s.count) }

// Each block is a frame of its own, so that a small read decompresses only what it needs.
var (
	compressor = sync.OnceValue(func() *zstd.Encoder {
		return must(zstd.NewWriter(nil, zstd.WithWindowSize(chunk.BlockSize), zstd.WithEncoderCRC(false), zstd.WithEncoderConcurrency(maxCompressors),
			zstd.WithAllLitEntropyCompression(true)))
	})
	decompressor = sync.OnceValue(func() *zstd.Decoder {
		return must(zstd.NewReader(nil, zstd.WithDecoderMaxMemory(chunk.BlockSize), zstd.WithDecoderConcurrency(0)))
	})
)

// maxCompressors bounds the processors and the memory that compression takes in a process.
const maxCompressors = 4

// must is for constructors whose arguments are known to be valid.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// compress returns the slot for a block: the block itself, or a smaller slot in the buffer.
func compress(block, buffer []byte) []byte {
	slot := compressor().EncodeAll(block, buffer[:0])
	padding := slotUnit - len(slot)%slotUnit
	if len(slot)+padding > len(block)-minSaving {
		return block
	}
	slot = append(slot, make([]byte, padding)...)
	slot[len(slot)-1] = byte(padding)
	return slot
}

// InitCodecs creates the compressor and the decompressor, which otherwise happens at their first
// use. They have channels, so tests must do it outside their synctest bubbles.
func InitCodecs() {
	compressor().EncodeAll(make([]byte, 1), nil)
	decompressor()
}

// CompressedSize returns the space that a block takes in a compressed pack.
func CompressedSize(block []byte) int { return len(compress(block, make([]byte, 2*len(block)))) }

// expand restores a block from its slot.
func expand(block, slot []byte) error {
	if len(slot) == chunk.BlockSize {
		copy(block, slot)
		return nil
	}
	padding := int(slot[len(slot)-1])
	if padding == 0 || padding > slotUnit {
		return fmt.Errorf("%w: a slot has %d bytes of padding", ErrFormat, padding)
	}
	data, err := decompressor().DecodeAll(slot[:len(slot)-padding], block[:0:chunk.BlockSize])
	if err != nil {
		return fmt.Errorf("%w: %w", ErrFormat, err)
	}
	if len(data) != chunk.BlockSize {
		return fmt.Errorf("%w: a slot decompresses to %d bytes", ErrFormat, len(data))
	}
	copy(block, data) // the decoder uses a buffer of its own if it wants spare capacity
	return nil
}
