// Package stream encodes and decodes the format of exported volumes: a header, records of the
// volume's data in ascending order, and an end.
//
// # Format (version 1, little endian)
//
//	0    header, 512 bytes
//	       0  [8] magic "PSEXPORT"
//	       8  u32 format version
//	      12  u32 length of the name
//	      16  [16] contents ID of the snapshot, which the volume equals once all records are written
//	      32  [16] contents ID of the base, which the volume must equal before; zeros: none, ranges without a record are zeros
//	      48  u64 size of the volume, bytes
//	      56  u64 size of the base; 0 without
//	      64  u64 from: the stream has no records before this offset
//	      72  i64 time of the snapshot, Unix
//	      80  [424] name of the exported snapshot, for people; then zeros
//	     504  u32 zeros
//	     508  u32 sum: CRC32C of bytes 0 to 507
//	512  records, each
//	       0  u8  kind: 1 data, 2 zeros, 3 end
//	       1  [7] zeros
//	       8  u64 offset
//	      16  u64 length: in bytes; for the end, the number of records before it
//	      24  u32 CRC32C of the data; 0 for the other kinds
//	      28  u32 sum: CRC32C of the sum before (the header's before the first record) and bytes 0 to 27
//	      32  data, if the kind is data
//
// A snapshot's contents ID is its UUID, unless a user has chosen that and may reuse it. If either
// ID differs from the UUID, the name begins with "/UUID/BASE-UUID/".
//
// The end has the volume's size as its offset; nothing follows it. Offsets and lengths are
// multiples of 512 bytes, a sector. A record of data has at most 1 MiB. Each record begins where
// the one before it ends, or later; the first at "from" or later. Each sum covers the one before
// it. So if a record is lost, repeated, moved or taken from another stream, the reader notices it
// at the next record.
//
// If a stream breaks off before its end, the records decoded so far are good, and another stream of
// the same snapshot and base can continue from there.
//
// # DESIGN
//
// Invariant: a Reader returns exactly the records that a Writer was given, in the same order, or an
// error: ErrTruncated if the bytes end too early, ErrFormat if they are not a valid stream. It
// returns io.EOF only after the stream's end. Only one goroutine at a time may use a Reader or a
// Writer.
package stream

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
)

const (
	// Version is the version of the format.
	Version = 1
	// MaxData is the most bytes that a record of data can have. It is part of the format.
	MaxData = 1 << 20
	// MaxName is the longest name in bytes. It is part of the format.
	MaxName = 424

	sector     = 512
	headerSize = 512
	recordSize = 32
	nameAt     = 80
	sumAt      = headerSize - 4
	magic      = "PSEXPORT"
)

// Kind is the kind of a record. The values are part of the format.
type Kind uint8

// The kinds of records.
const (
	Data  Kind = 1
	Zeros Kind = 2
	end   Kind = 3
)

var (
	// ErrFormat: the bytes are no stream, or a damaged one.
	ErrFormat = errors.New("the export is corrupt or has an unrecognized format")
	// ErrTruncated: the bytes end before the stream's end.
	ErrTruncated = errors.New("the export is truncated")
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ID is a snapshot's UUID.
type ID [16]byte

// Header describes a stream.
type Header struct {
	Snapshot ID     // the contents of the volume when all records are written to it
	Base     ID     // the contents that the records are written to; zero: an empty volume
	Size     int64  // of the volume, bytes
	BaseSize int64  // 0 without a base
	From     int64  // the stream has no data before this offset
	Created  int64  // when the snapshot was taken, Unix
	Name     string // of the snapshot, for humans
	// Contents and BaseContents identify the data if Snapshot and Base can be reused. Otherwise they
	// are zero.
	Contents, BaseContents ID
}

// Full reports whether the stream needs no base.
func (h *Header) Full() bool { return h.Base == ID{} }

// Same reports whether another stream has the same snapshot and base, so that either one's record
// of a range will do.
func (h *Header) Same(o *Header) bool {
	return h.ContentsID() == o.ContentsID() && h.BaseContentsID() == o.BaseContentsID() && h.Size == o.Size && h.BaseSize == o.BaseSize
}

func damaged(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), ErrFormat)
}

func (h *Header) check() error {
	switch {
	case h.Snapshot == ID{}, h.ContentsID() == h.BaseContentsID(), h.Full() && h.BaseContents != ID{}:
		return damaged("header: invalid snapshot %x or base %x", h.Snapshot, h.Base)
	case h.Size <= 0 || h.Size%sector != 0 || h.BaseSize < 0 || h.BaseSize > h.Size || h.BaseSize%sector != 0:
		return damaged("header: invalid size %d or base size %d", h.Size, h.BaseSize)
	case h.Full() != (h.BaseSize == 0):
		return damaged("header: base %x is inconsistent with base size %d", h.Base, h.BaseSize)
	case h.From < 0 || h.From > h.Size || h.From%sector != 0:
		return damaged("header: invalid start offset %d for size %d", h.From, h.Size)
	case len(h.Name) > MaxName || bytes.IndexByte([]byte(h.Name), 0) >= 0:
		return damaged("header: invalid name of %d bytes", len(h.Name))
	}
	return nil
}

func (h *Header) encode() []byte {
	p := make([]byte, headerSize)
	copy(p, magic)
	binary.LittleEndian.PutUint32(p[8:], Version)
	label, contents, base := h.label(), h.ContentsID(), h.BaseContentsID()
	binary.LittleEndian.PutUint32(p[12:], uint32(len(label)))
	copy(p[16:], contents[:])
	copy(p[32:], base[:])
	for i, n := range []int64{h.Size, h.BaseSize, h.From, h.Created} {
		binary.LittleEndian.PutUint64(p[48+8*i:], uint64(n))
	}
	copy(p[nameAt:], label)
	binary.LittleEndian.PutUint32(p[sumAt:], crc32.Checksum(p[:sumAt], castagnoli))
	return p
}

// decodeHeader accepts only bytes that encode can return. It also returns the header's sum.
func decodeHeader(p []byte) (h Header, sum uint32, err error) {
	if string(p[:8]) != magic {
		return h, 0, damaged("invalid magic number %q", p[:8])
	}
	if v := binary.LittleEndian.Uint32(p[8:]); v != Version {
		return h, 0, damaged("unsupported format version %d (expected %d)", v, Version)
	}
	sum = binary.LittleEndian.Uint32(p[sumAt:])
	if sum != crc32.Checksum(p[:sumAt], castagnoli) {
		return h, 0, damaged("header: checksum mismatch")
	}
	n := binary.LittleEndian.Uint32(p[12:])
	if n > MaxName {
		return h, 0, damaged("header: invalid name of %d bytes", n)
	}
	h = Header{Snapshot: ID(p[16:32]), Base: ID(p[32:48]), Name: string(p[nameAt : nameAt+n])}
	for i, to := range []*int64{&h.Size, &h.BaseSize, &h.From, &h.Created} {
		*to = int64(binary.LittleEndian.Uint64(p[48+8*i:]))
	}
	if err := h.check(); err != nil {
		return h, 0, err
	}
	if !bytes.Equal(h.encode(), p) {
		return h, 0, damaged("header: unexpected data in reserved bytes")
	}
	return h.withUUIDs(), sum, nil
}

// head is the part of a record before its data.
type head struct {
	kind           Kind
	offset, length int64
	data           uint32 // of the data
}

// encode writes the head to p. sum is the previous record's sum; encode returns this one's.
func (r *head) encode(p []byte, sum uint32) uint32 {
	p = p[:recordSize]
	clear(p)
	p[0] = byte(r.kind)
	binary.LittleEndian.PutUint64(p[8:], uint64(r.offset))
	binary.LittleEndian.PutUint64(p[16:], uint64(r.length))
	binary.LittleEndian.PutUint32(p[24:], r.data)
	sum = chain(sum, p[:28])
	binary.LittleEndian.PutUint32(p[28:], sum)
	return sum
}

func chain(sum uint32, p []byte) uint32 {
	var before [4]byte
	binary.LittleEndian.PutUint32(before[:], sum)
	return crc32.Update(crc32.Checksum(before[:], castagnoli), castagnoli, p)
}

// position is how far a stream was written or read.
type position struct {
	sum     uint32
	records int64
	next    int64 // offset that the next record may begin at, or later
}

// check reports whether a record may come next, in the stream of a volume of the given size.
func (r *head) check(at position, size int64) error {
	switch {
	case r.kind == end:
		if r.offset != size || r.length != at.records || r.data != 0 {
			return damaged("the trailer declares %d bytes and %d records, but the export has %d and %d", r.offset, r.length, size, at.records)
		}
		return nil
	case r.kind != Data && r.kind != Zeros:
		return damaged("unknown record type %d", r.kind)
	case r.offset < at.next || r.length <= 0 || r.offset > size || r.length > size-r.offset || (r.offset|r.length)%sector != 0:
		return damaged("invalid record of %d bytes at offset %d (must lie between %d and %d)", r.length, r.offset, at.next, size)
	case r.kind == Data && r.length > MaxData, r.kind == Zeros && r.data != 0, at.records == math.MaxInt64:
		return damaged("invalid record of %d bytes with checksum %x", r.length, r.data)
	}
	return nil
}
