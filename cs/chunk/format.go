// Package chunk is the on-disk format of one layer of a chunk: a sparse file with a header, a table
// of one checksum for each 4 KiB block, and the data.
//
// # Format (version 5, little endian)
//
//	0                       header, 4096 bytes
//	    0  [8] magic "PSCHUNK\n"
//	    8  u32 format version
//	   12  u32 index of the chunk in its file
//	   16  u64 file id
//	   24  u32 layer
//	   28  u32 blocks in the chunk
//	   32  u32 CRC32C of bytes 0 to 31
//	   36  u32 flag for each of 64 pages of the table: it is guarded
//	  292  u32 flag: a file of version 3 or 4 was converted
//	  296      zeros
//	4096                    table: one u32 entry per block, padded with zeros to a multiple of 4096 bytes
//	n * 64 KiB + 16 KiB     data, from the first such place behind the table: block n at n * 4096 from there
//
// A block's code is Absent, Zeros, Lost, or its checksum: a BlockSum, or a BlockCRC if an older
// version wrote the block. The file has its full size from the start. Blocks without data, and
// pages of the table that never had a code, are holes.
//
// The entry of a checksum is the checksum. The entry of any other code is a marker, which is a hash
// of the code, the chunk, the layer and the block. In exchange, a checksum that equals a marker is
// stored as that marker's code. So a zeroed, changed or misplaced entry reads as a checksum that
// the data does not match.
//
// A page is guarded once all of its entries are durable. Until then, a zero entry means Absent. A
// flag is 0 or "GARD". It is outside the header's CRC so that it can be set by a write of one word.
//
// Versions 3 and 4 were written without flags and markers: an entry is the plain code, and only
// version 4 can have Lost. Their unguarded pages may have both forms until the file is converted.
//
// # DESIGN
//
// Invariant: decoding accepts only bytes of this format, and returns an error marked ErrFormat for
// all others. No other package knows the offsets. The package does no I/O.
package chunk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
)

const (
	// Versions of the format.
	losslessVersion = 3
	lossyVersion    = 4
	guardedVersion  = 5

	// dataUnit and dataPhase say where the data begin: dataPhase behind a multiple of dataUnit. The
	// page cache keeps data that are written at once in folios, as large as their alignment in the
	// file allows. Large folios make large requests fast and small writes slow, since ext4 looks at
	// all blocks of a folio to write one. With this alignment, every 64 KiB lie in folios of 16, 32
	// and 16 KiB.
	dataUnit  = 64 << 10
	dataPhase = 16 << 10
	// HeaderSize is the size of the header in the file. Part of the format.
	HeaderSize = 4096
	// CodeSize is the size of a code in the table. Part of the format.
	CodeSize = 4

	magic     = "PSCHUNK\n"
	flagSet   = "GARD"
	flagSize  = len(flagSet)
	maxPages  = MaxBlocks / PageCodes
	flagsSize = (maxPages + 1) * flagSize

	// FlagsOffset is the offset of the flags in the file. Part of the format.
	FlagsOffset = 36

	// MinBlocks and MaxBlocks bound a chunk: 1 MiB to 256 MiB.
	MinBlocks = 1 << 20 / BlockSize
	MaxBlocks = 256 << 20 / BlockSize
)

// ErrFormat: the bytes are not of this format.
var ErrFormat = errors.New("unrecognized chunk file format")

// Header describes the content of a file.
type Header struct {
	ID     ID
	Layer  uint32
	Blocks uint32

	Guarded   Pages
	Legacy    bool // the file has version 3 or 4
	Lossy     bool // it has version 4
	Converted bool // it is a legacy file in which all pages with codes have been guarded
}

// Plain reports whether unguarded pages may have plain codes.
func (h Header) Plain() bool { return h.Legacy && !h.Converted }

// SameFile reports whether two headers belong to the same layer of the same chunk.
func (h Header) SameFile(other Header) bool {
	return h.ID == other.ID && h.Layer == other.Layer && h.Blocks == other.Blocks
}

// Encode writes the header into p, HeaderSize bytes.
func (h Header) Encode(p []byte) {
	p = p[:HeaderSize]
	clear(p)
	copy(p, magic)
	binary.LittleEndian.PutUint32(p[8:], h.version())
	binary.LittleEndian.PutUint32(p[12:], h.ID.Index)
	binary.LittleEndian.PutUint64(p[16:], h.ID.File)
	binary.LittleEndian.PutUint32(p[24:], h.Layer)
	binary.LittleEndian.PutUint32(p[28:], h.Blocks)
	binary.LittleEndian.PutUint32(p[32:], crc32.Checksum(p[:32], castagnoli))
	copy(p[FlagsOffset:], h.EncodeFlags())
}

// EncodeFlags returns the part of the header from FlagsOffset on that changes.
func (h Header) EncodeFlags() []byte {
	p := make([]byte, flagsSize)
	for page := range maxPages {
		if h.Guarded&(1<<page) != 0 {
			copy(p[page*flagSize:], flagSet)
		}
	}
	if h.Converted {
		copy(p[maxPages*flagSize:], flagSet)
	}
	return p
}

// decodeFlags reads the header from FlagsOffset to its end.
func (h *Header) decodeFlags(p []byte) error {
	for i := range len(p) / flagSize {
		switch flag := p[i*flagSize:][:flagSize]; {
		case binary.LittleEndian.Uint32(flag) == 0:
		case string(flag) == flagSet && i < maxPages:
			h.Guarded |= 1 << i
		case string(flag) == flagSet && i == maxPages:
			h.Converted = true
		default:
			return fmt.Errorf("%w: the header has %#x at byte %d", ErrFormat, flag, FlagsOffset+i*flagSize)
		}
	}
	return nil
}

func (h Header) version() uint32 {
	switch {
	case !h.Legacy:
		return guardedVersion
	case h.Lossy:
		return lossyVersion
	}
	return losslessVersion
}

// DecodeHeader reads a header from p, at least HeaderSize bytes.
func DecodeHeader(p []byte) (Header, error) {
	if len(p) < HeaderSize {
		return Header{}, fmt.Errorf("%w: the header is only %d bytes long", ErrFormat, len(p))
	}
	if string(p[:8]) != magic {
		return Header{}, fmt.Errorf("%w: invalid magic number %q", ErrFormat, p[:8])
	}
	if sum := crc32.Checksum(p[:32], castagnoli); sum != binary.LittleEndian.Uint32(p[32:]) {
		return Header{}, fmt.Errorf("%w: header checksum mismatch", ErrFormat)
	}
	v := binary.LittleEndian.Uint32(p[8:])
	if v < losslessVersion || v > guardedVersion {
		return Header{}, fmt.Errorf("%w: unsupported version %d", ErrFormat, v)
	}
	h := Header{
		ID: ID{
			File:  binary.LittleEndian.Uint64(p[16:]),
			Index: binary.LittleEndian.Uint32(p[12:]),
		},
		Layer:  binary.LittleEndian.Uint32(p[24:]),
		Blocks: binary.LittleEndian.Uint32(p[28:]),
		Legacy: v != guardedVersion,
		Lossy:  v == lossyVersion,
	}
	if err := h.decodeFlags(p[FlagsOffset:HeaderSize]); err != nil {
		return Header{}, err
	}
	if !ValidBlocks(h.Blocks) {
		return Header{}, fmt.Errorf("%w: invalid block count %d", ErrFormat, h.Blocks)
	}
	return h, nil
}

// ValidBlocks tells whether a chunk may have that many blocks: a power of two within the bounds.
func ValidBlocks(blocks uint32) bool {
	return blocks >= MinBlocks && blocks <= MaxBlocks && blocks&(blocks-1) == 0
}

// TableSize is the size of the table in the file, padding included.
func TableSize(blocks uint32) int64 {
	return (int64(blocks)*CodeSize + BlockSize - 1) / BlockSize * BlockSize
}

// CodeOffset returns the offset of a block's code in the file.
func CodeOffset(block uint32) int64 { return HeaderSize + int64(block)*CodeSize }

// DataOffset returns the offset of a block's data in the file.
func (h Header) DataOffset(block uint32) int64 {
	start := HeaderSize + TableSize(h.Blocks)
	start = (start-dataPhase+dataUnit-1)/dataUnit*dataUnit + dataPhase
	return start + int64(block)*BlockSize
}

// FileSize is the size of the file.
func (h Header) FileSize() int64 { return h.DataOffset(h.Blocks) }

// EncodeCodes writes codes into p, which is large enough, and returns the bytes used.
func EncodeCodes(p []byte, codes []uint32) []byte {
	p = p[:len(codes)*CodeSize]
	for i, c := range codes {
		binary.LittleEndian.PutUint32(p[i*CodeSize:], c)
	}
	return p
}

// AllLost returns the encoded codes of a file with all blocks lost.
func AllLost(blocks uint32) []byte {
	return bytes.Repeat(EncodeCodes(make([]byte, CodeSize), []uint32{Lost}), int(blocks))
}

// DecodeCodes reads len(codes) codes from p, which is long enough.
func DecodeCodes(codes []uint32, p []byte) {
	p = p[:len(codes)*CodeSize]
	for i := range codes {
		codes[i] = binary.LittleEndian.Uint32(p[i*CodeSize:])
	}
}
