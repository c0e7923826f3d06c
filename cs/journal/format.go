package journal

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"math"
	"slices"

	"pstorage/cs/chunk"
)

const (
	// FileName of the journal in its folder. Part of the format.
	FileName = "journal"
	// Version of the format that is written. Versions 1 and 2 are still read.
	Version = 3

	page       = 4096
	unit       = 512 // records begin at multiples of it
	ringOffset = 2 * page
	runShift   = 44

	headerMagic  = "PSJOURN\n"
	headerFixed  = 68
	listedSize   = 24
	recordMagic  = 0x524a5350 // "PSJR"
	recordFixed  = 64
	recordUnused = 52

	// maxListed is how many entries a header can repeat.
	maxListed = (page - headerFixed) / listedSize
	// maxBlocks bounds the blocks with data of one record.
	maxBlocks = 256
	// withData in the code field says that each block has a sum and data. Only version 1 writes it.
	withData = 2
	// lostCode in the code field stands for chunk.Lost.
	lostCode = 3
	// withTags in the code field says that each block has a sum, a tag and data.
	withTags = 4
	// entryCode in the code field marks an Entry, which has no blocks.
	entryCode = 5
)

// ID is a journal's random id.
type ID [16]byte

// Position of a record: where it begins, in bytes since the beginning of the run, and its number.
type Position struct {
	Off uint64
	Seq uint64
}

// header is the content of a header slot.
type header struct {
	id         ID
	size       uint64
	generation uint64
	start      Position
	confirmed  uint64 // records with lower numbers were durable; at least start.Seq
}

var errNoRecord = fmt.Errorf("%w: record not found", ErrFormat)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func (h header) encode(listed ...Entry) []byte {
	p := make([]byte, page)
	copy(p, headerMagic)
	binary.LittleEndian.PutUint32(p[8:], Version)
	binary.LittleEndian.PutUint32(p[12:], uint32(min(max(h.confirmed, h.start.Seq)-h.start.Seq, math.MaxUint32)))
	copy(p[16:], h.id[:])
	binary.LittleEndian.PutUint64(p[32:], h.size)
	binary.LittleEndian.PutUint64(p[40:], h.generation)
	binary.LittleEndian.PutUint64(p[48:], h.start.Off)
	binary.LittleEndian.PutUint64(p[56:], h.start.Seq)
	for i, e := range listed {
		slot := p[headerFixed+i*listedSize:]
		binary.LittleEndian.PutUint64(slot, e.Seq)
		binary.LittleEndian.PutUint64(slot[8:], e.ID.File)
		binary.LittleEndian.PutUint32(slot[16:], e.ID.Index)
		binary.LittleEndian.PutUint32(slot[20:], e.Layer)
	}
	binary.LittleEndian.PutUint32(p[64:], headerSum(p, headerFixed+len(listed)*listedSize))
	return p
}

// headerSum is the checksum of a header that uses so many bytes.
func headerSum(p []byte, used int) uint32 {
	return crc32.Update(crc32.Checksum(p[:64], castagnoli), castagnoli, p[headerFixed:used])
}

// decodeListed returns the entries that a header repeats. No entry has the number 0.
func decodeListed(p []byte) (listed []Entry) {
	le := binary.LittleEndian
	for p = p[headerFixed:page]; len(p) >= listedSize && le.Uint64(p) != 0; p = p[listedSize:] {
		listed = append(listed, Entry{chunk.ID{File: le.Uint64(p[8:]), Index: le.Uint32(p[16:])}, le.Uint32(p[20:]), le.Uint64(p)})
	}
	return listed
}

func decodeHeader(p []byte) (h header, err error) {
	if len(p) < page || string(p[:8]) != headerMagic {
		return h, fmt.Errorf("%w: header not found", ErrFormat)
	}
	used := headerFixed + len(decodeListed(p))*listedSize
	switch version := binary.LittleEndian.Uint32(p[8:]); {
	case headerSum(p, used) != binary.LittleEndian.Uint32(p[64:]):
		return h, fmt.Errorf("%w: header checksum mismatch", ErrFormat)
	case version < 1 || version > Version:
		return h, fmt.Errorf("%w: unsupported version %d", ErrFormat, version)
	case !allZero(p[used:page]):
		return h, fmt.Errorf("%w: reserved header bytes are not zero", ErrFormat)
	}
	copy(h.id[:], p[16:])
	h.size = binary.LittleEndian.Uint64(p[32:])
	h.generation = binary.LittleEndian.Uint64(p[40:])
	h.start = Position{Off: binary.LittleEndian.Uint64(p[48:]), Seq: binary.LittleEndian.Uint64(p[56:])}
	h.confirmed = h.start.Seq + uint64(binary.LittleEndian.Uint32(p[12:]))
	if h.size < minRing || h.size > maxRing || h.size%page != 0 || h.start.Off%unit != 0 {
		return h, fmt.Errorf("%w: invalid ring size %d or start offset %d", ErrFormat, h.size, h.start.Off)
	}
	return h, nil
}

// Identify reports whether a file is a journal. The ID is zero if both headers are damaged.
func Identify(file io.ReaderAt) (id ID, found bool, err error) {
	slots := make([]byte, ringOffset)
	if _, err := file.ReadAt(slots, 0); err != nil && err != io.EOF {
		return id, false, err
	}
	for slot := range slices.Chunk(slots, page) {
		if h, err := decodeHeader(slot); err == nil {
			return h.id, true, nil
		}
		found = found || string(slot[:len(headerMagic)]) == headerMagic
	}
	return id, found, nil
}

func allZero(p []byte) bool {
	return !slices.ContainsFunc(p, func(b byte) bool { return b != 0 })
}

// Record is a change of some blocks in one layer of a chunk.
type Record struct {
	ID     chunk.ID
	Layer  uint32
	First  uint32
	Blocks uint32
	Code   uint32   // the code of all blocks, if Sums is nil; it is one without data
	Sums   []uint32 // one sum per block
	Data   []byte   // of the blocks with sums

	At     uint64 // where the record begins, in bytes since the beginning of the run; set by Replay
	Seq    uint64 // set by Append
	Synced uint64 // records with lower numbers were durable; set by Append

	tags []byte // one for each sum; nil in version 1
}

// Part returns a record for n of the blocks, beginning with the one at index from. It shares its
// sums and data with r.
func (r Record) Part(from, n uint32) Record {
	r.First, r.Blocks = r.First+from, n
	if r.Sums != nil {
		r.Sums = r.Sums[from : from+n]
	}
	if len(r.Data) > 0 {
		r.Data = r.Data[from*chunk.BlockSize : (from+n)*chunk.BlockSize]
	}
	if r.tags != nil {
		r.tags = r.tags[from*tagSize : (from+n)*tagSize]
	}
	return r
}

// shape determines where the parts of an encoded record lie.
type shape struct {
	sums   int
	tagged bool
}

func (r *Record) shape() shape { return shape{len(r.Sums), r.tags != nil} }

func (s shape) tagsAt() int { return recordFixed + s.sums*chunk.CodeSize }

// used returns the length of the head without its padding.
func (s shape) used() int {
	if s.tagged {
		return s.tagsAt() + s.sums*tagSize
	}
	return s.tagsAt()
}

// head returns the length of a record without its data.
func (s shape) head() int { return (s.used() + unit - 1) / unit * unit }

func (s shape) length() int { return s.head() + s.sums*chunk.BlockSize }

// length of the encoded record.
func (r *Record) length() int { return r.shape().length() }

// encode writes the record into p, which has its length and is zero before the data.
func (r *Record) encode(p []byte, seed uint32) {
	le := binary.LittleEndian
	le.PutUint32(p, recordMagic)
	le.PutUint64(p[8:], r.Seq)
	le.PutUint64(p[16:], r.Synced)
	le.PutUint64(p[24:], r.ID.File)
	le.PutUint32(p[32:], r.ID.Index)
	le.PutUint32(p[36:], r.Layer)
	le.PutUint32(p[40:], r.First)
	le.PutUint32(p[44:], r.Blocks)
	switch {
	case r.tags != nil:
		le.PutUint32(p[48:], withTags)
	case r.Sums != nil:
		le.PutUint32(p[48:], withData)
	case r.Code == chunk.Lost:
		le.PutUint32(p[48:], lostCode)
	default:
		le.PutUint32(p[48:], r.Code)
	}
	chunk.EncodeCodes(p[recordFixed:], r.Sums)
	s := r.shape()
	copy(p[s.tagsAt():], r.tags)
	le.PutUint32(p[4:], headSum(seed, p, s))
	copy(p[s.head():], r.Data)
}

// seed of the checksums of a journal's records.
func (id ID) seed() uint32 { return crc32.Checksum(id[:], castagnoli) }

// headSum is the checksum of a record without its data.
func headSum(seed uint32, p []byte, s shape) uint32 {
	return crc32.Update(seed, castagnoli, p[8:s.used()])
}

// decodeFixed decodes the part of a record that always has the same length, from at least unit
// bytes. The fields are within their limits, but no checksum was verified.
func decodeFixed(p []byte) (r Record, s shape, err error) {
	le := binary.LittleEndian
	if len(p) < unit || le.Uint32(p) != recordMagic || !allZero(p[recordUnused:recordFixed]) {
		return r, s, errNoRecord
	}
	r = Record{Seq: le.Uint64(p[8:]), Synced: le.Uint64(p[16:]), Layer: le.Uint32(p[36:]), First: le.Uint32(p[40:]),
		Blocks: le.Uint32(p[44:]), Code: le.Uint32(p[48:])}
	r.ID = chunk.ID{File: le.Uint64(p[24:]), Index: le.Uint32(p[32:])}
	end := uint64(r.First) + uint64(r.Blocks)
	hasData := r.Code == withData || r.Code == withTags
	switch {
	case r.Code == entryCode && r.Blocks == 0:
	case r.Blocks == 0, end > chunk.MaxBlocks, r.Code > withTags, hasData && r.Blocks > maxBlocks:
		return r, s, fmt.Errorf("%w: invalid record for blocks %d+%d with code %d", ErrFormat, r.First, r.Blocks, r.Code)
	case hasData:
		s = shape{int(r.Blocks), r.Code == withTags}
	case r.Code == lostCode:
		r.Code = chunk.Lost
	}
	return r, s, nil
}

// decodeHead decodes and verifies a record without its data.
func decodeHead(p []byte, seed uint32) (r Record, err error) {
	r, s, err := decodeFixed(p)
	if err != nil {
		return r, err
	}
	n := s.head()
	if len(p) < n || headSum(seed, p, s) != binary.LittleEndian.Uint32(p[4:]) || !allZero(p[s.used():n]) {
		return r, fmt.Errorf("%w: record checksum mismatch", ErrFormat)
	}
	if s.tagged {
		r.tags = p[s.tagsAt():s.used()]
	}
	if s.sums > 0 {
		r.Code, r.Sums = 0, make([]uint32, s.sums)
		chunk.DecodeCodes(r.Sums, p[recordFixed:])
	}
	for _, sum := range r.Sums {
		if !chunk.HasData(sum) {
			return r, fmt.Errorf("%w: data block has invalid code %d", ErrFormat, sum)
		}
	}
	return r, nil
}

// dataLength returns how many bytes of data follow the head.
func (r *Record) dataLength() int { return len(r.Sums) * chunk.BlockSize }

// verify tells whether the data match the sums.
func (r *Record) verify() bool {
	if len(r.Data) != r.dataLength() {
		return false
	}
	for i, sum := range r.Sums {
		if !chunk.Verify(r.ID, r.First+uint32(i), sum, r.Data[i*chunk.BlockSize:(i+1)*chunk.BlockSize]) {
			return false
		}
	}
	return true
}

// RunOf returns the run to which a record's number belongs.
func RunOf(seq uint64) uint64 { return seq >> runShift }
