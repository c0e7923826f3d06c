package pack

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"

	"pstorage/cs/chunk"
)

const (
	magic         = "PSPACK\r\n"
	formatVersion = 1
	// checkedFrom is the first byte that the CRC covers.
	checkedFrom = 12
	// minExtentSize is the fewest bytes of an encoded extent.
	minExtentSize = 3
	kindBits      = 2
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// header is the fixed part of an index.
type header struct {
	Magic                      [8]byte
	CRC, Format, Length        uint32
	Shard, Data, Parity, Codec uint8
	ID, File                   uint64
	Chunk, Blocks              uint32
	Version                    uint64
	Extents, Layers            uint32
}

var headerSize = binary.Size(header{})

// encode returns the index of a shard, in whole pages.
func (x *Index) encode(shard int) []byte {
	p := make([]byte, headerSize)
	for _, digest := range x.digests {
		p = append(p, digest[:]...)
	}
	p = must(binary.Append(p, binary.LittleEndian, x.Layers))
	extents := x.extents()
	for _, e := range extents {
		for _, n := range []uint32{e.layer, e.first, e.count<<kindBits | e.kind} {
			p = binary.AppendUvarint(p, uint64(n))
		}
	}
	p = appendSizes(p, x.slots.sizes)
	h := header{Magic: [8]byte([]byte(magic)), Format: formatVersion, Length: uint32(len(p)),
		Shard: uint8(shard), Data: uint8(x.Scheme.Data), Parity: uint8(x.Scheme.Parity), Codec: uint8(x.Codec()),
		ID: x.ID, File: x.Chunk.File, Chunk: x.Chunk.Index, Blocks: x.Blocks, Version: x.Version,
		Extents: uint32(len(extents)), Layers: uint32(len(x.Layers))}
	must(binary.Encode(p, binary.LittleEndian, h))
	binary.LittleEndian.PutUint32(p[len(magic):], crc32.Checksum(p[checkedFrom:], castagnoli))
	return append(p, make([]byte, roundUp(int64(len(p)), pageSize)-int64(len(p)))...)
}

// decodeHeader reads the start of an index, whose CRC cannot be checked yet.
func decodeHeader(p []byte) (h header, err error) {
	if _, err := binary.Decode(p, binary.LittleEndian, &h); err != nil {
		return h, fmt.Errorf("%w: the index is only %d bytes long", ErrFormat, len(p))
	}
	switch {
	case string(h.Magic[:]) != magic:
		return h, fmt.Errorf("%w: invalid magic number %q", ErrFormat, h.Magic)
	case h.Format != formatVersion:
		return h, fmt.Errorf("%w: unsupported version %d", ErrFormat, h.Format)
	case h.Length < uint32(headerSize) || h.Length > MaxIndexSize:
		return h, fmt.Errorf("%w: invalid index length %d", ErrFormat, h.Length)
	}
	return h, nil
}

// DecodeIndex reads the index at the start of a shard, and returns the shard's number too. It does
// not keep p.
func DecodeIndex(p []byte) (x *Index, shard int, err error) {
	h, err := decodeHeader(p)
	switch {
	case err != nil:
		return nil, 0, err
	case len(p) < int(h.Length):
		return nil, 0, fmt.Errorf("%w: the index ends after %d of %d bytes", ErrFormat, len(p), h.Length)
	case crc32.Checksum(p[checkedFrom:h.Length], castagnoli) != h.CRC:
		return nil, 0, fmt.Errorf("%w: index checksum mismatch", ErrFormat)
	}
	x = &Index{Blocks: h.Blocks, size: roundUp(int64(h.Length), pageSize), ID: h.ID, Version: h.Version,
		Chunk: chunk.ID{File: h.File, Index: h.Chunk}, Scheme: Scheme{int(h.Data), int(h.Parity)}}
	if err := x.decode(h, p[headerSize:h.Length]); err != nil {
		return nil, 0, fmt.Errorf("%w: %v: %w", ErrFormat, x.Identity, err)
	}
	return x, int(h.Shard), nil
}

// decode reads what follows the header.
func (x *Index) decode(h header, p []byte) error {
	switch {
	case !x.Scheme.valid() || int(h.Shard) >= x.Scheme.Shards():
		return fmt.Errorf("invalid shard %d of scheme %v", h.Shard, x.Scheme)
	case !chunk.ValidBlocks(h.Blocks):
		return fmt.Errorf("invalid block count %d", h.Blocks)
	case Codec(h.Codec) > Zstd:
		return fmt.Errorf("unsupported codec %d", h.Codec)
	case int64(len(p)) < int64(x.Scheme.Shards())*sha256.Size+int64(h.Layers)*4+int64(h.Extents)*minExtentSize:
		return fmt.Errorf("the index is too short for %d layers and %d extents", h.Layers, h.Extents)
	}
	for range x.Scheme.Shards() {
		x.digests, p = append(x.digests, [sha256.Size]byte(p)), p[sha256.Size:]
	}
	rest, extents := bytes.NewReader(p), make([]extent, h.Extents)
	x.Layers = make([]uint32, h.Layers)
	if binary.Read(rest, binary.LittleEndian, x.Layers) != nil || !validLayers(x.Layers) {
		return errors.New("invalid list of layers")
	}
	for i := range extents {
		if err := extents[i].decode(rest, x.Blocks); err != nil {
			return fmt.Errorf("extent %d: %w", i, err)
		}
	}
	count, err := x.setExtents(extents)
	if err != nil {
		return err
	}
	var sizes []byte
	if Codec(h.Codec) == Zstd {
		if sizes, err = decodeSizes(rest, count); err != nil {
			return err
		}
	}
	if rest.Len() > 0 {
		return fmt.Errorf("%d unexpected bytes at the end of the index", rest.Len())
	}
	if x.slots = newSlots(count, sizes); x.layout().bodySize() > maxBody {
		return errors.New("its shards are too long")
	}
	return nil
}

func (e *extent) decode(from *bytes.Reader, blocks uint32) error {
	for _, field := range []*uint32{&e.layer, &e.first, &e.count} {
		n, err := binary.ReadUvarint(from)
		if err != nil || n > math.MaxUint32 {
			return errors.New("invalid number")
		}
		*field = uint32(n)
	}
	e.kind, e.count = e.count&(1<<kindBits-1), e.count>>kindBits
	if e.kind == chunk.Absent || e.count == 0 || e.first >= blocks || e.count > blocks-e.first {
		return fmt.Errorf("invalid: %d blocks of kind %d from block %d", e.count, e.kind, e.first)
	}
	return nil
}

func appendSizes(p, sizes []byte) []byte {
	for len(sizes) > 0 {
		size := sizes[0]
		if p, sizes = append(p, size), sizes[1:]; size == wholeBlock {
			more := 0
			for more < len(sizes) && sizes[more] == wholeBlock {
				more++
			}
			p, sizes = binary.AppendUvarint(p, uint64(more)), sizes[more:]
		}
	}
	return p
}

func decodeSizes(from *bytes.Reader, count uint32) ([]byte, error) {
	sizes := make([]byte, 0, count)
	for len(sizes) < int(count) {
		size, err := from.ReadByte()
		more := uint64(0)
		if size == wholeBlock {
			more, err = binary.ReadUvarint(from)
		}
		if err != nil || more >= uint64(int(count)-len(sizes)) {
			return nil, fmt.Errorf("invalid size of slot %d", len(sizes))
		}
		for range more + 1 {
			sizes = append(sizes, size)
		}
	}
	return sizes, nil
}
