// Package gpt makes and enlarges the partition table of a disk that has one partition, as ploop
// disks do. The UEFI specification (chapter 5) describes the format.
//
//	sector 0         protective MBR, for those who do not know a GPT
//	sector 1         header
//	sectors 2 to 33  128 entries of 128 bytes
//	...              the partition, from 1 MiB on
//	last 33 sectors  the entries and the header once more
package gpt

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"unicode/utf16"

	"github.com/google/uuid"
)

const (
	sector    = 512
	signature = "EFI PART"
	revision  = 1 << 16

	headerSize  = 92
	entries     = 128
	entrySize   = 128
	tableSize   = entries * entrySize
	firstUsable = 2 + tableSize/sector

	// align is where the partition begins, and what its length is a multiple of.
	align = 1 << 20
	// MinSize is the smallest disk that can have a table and a partition.
	MinSize = 3 * align
)

// linux is the type of a partition with a Linux file system, as it is stored.
var linux = [16]byte{0xaf, 0x3d, 0xc6, 0x0f, 0x83, 0x84, 0x72, 0x47, 0x8e, 0x79, 0x3d, 0x69, 0xd8, 0x47, 0x7d, 0xe4}

// Errors.
var (
	ErrNone    = errors.New("the disk has no partition table")
	ErrDamaged = errors.New("the partition table is corrupt")
	ErrSmall   = errors.New("the disk is too small for a partition")
	ErrSeveral = errors.New("the disk has more than one partition")
)

// Disk is what a table is on.
type Disk interface {
	io.ReaderAt
	io.WriterAt
	Size() int64
}

// Partition is a range of a disk, in bytes.
type Partition struct{ Offset, Length int64 }

// table is a header with its entries.
type table struct {
	disk    [16]byte
	entries []byte
}

// Create writes a table with one partition, which takes the whole disk.
func Create(d Disk) (Partition, error) {
	t := table{disk: uuid.New(), entries: make([]byte, tableSize)}
	id := uuid.New()
	copy(t.entries, linux[:])
	copy(t.entries[16:], id[:])
	binary.LittleEndian.PutUint64(t.entries[32:], align/sector)
	for i, c := range utf16.Encode([]rune("primary")) {
		binary.LittleEndian.PutUint16(t.entries[56+2*i:], c)
	}
	return t.fit(d)
}

// Grow lets the first partition of a table end where the disk ends now. The disk may have become
// smaller.
func Grow(d Disk) (Partition, error) {
	t, err := read(d)
	if err != nil {
		return Partition{}, err
	}
	if len(bytes.TrimLeft(t.entries[entrySize:], "\x00")) > 0 {
		return Partition{}, ErrSeveral
	}
	return t.fit(d)
}

// Find returns the first partition.
func Find(d io.ReaderAt) (Partition, error) {
	t, err := read(d)
	if err != nil {
		return Partition{}, err
	}
	return t.partition()
}

func (t table) partition() (Partition, error) {
	first, last := binary.LittleEndian.Uint64(t.entries[32:]), binary.LittleEndian.Uint64(t.entries[40:])
	if first < 3 || last < first || last > 1<<50 {
		return Partition{}, fmt.Errorf("%w: invalid partition from sector %d to %d", ErrDamaged, first, last)
	}
	return Partition{int64(first) * sector, int64(last-first+1) * sector}, nil
}

// fit writes the table on a disk, with the first partition up to the end.
func (t table) fit(d Disk) (Partition, error) {
	size := d.Size() / sector
	end := (size - 1 - tableSize/sector) / (align / sector) * (align / sector)
	first := int64(binary.LittleEndian.Uint64(t.entries[32:]))
	if end <= first {
		return Partition{}, ErrSmall
	}
	binary.LittleEndian.PutUint64(t.entries[40:], uint64(end-1))
	// The copy comes first: one of the two is whole at any time.
	for _, part := range []struct {
		at int64
		b  []byte
	}{
		{size - 1 - tableSize/sector, t.entries}, {size - 1, t.header(size-1, 1, size-1-tableSize/sector, size)},
		{2, t.entries}, {1, t.header(1, size-1, 2, size)}, {0, protect(size)},
	} {
		if _, err := d.WriteAt(part.b, part.at*sector); err != nil {
			return Partition{}, err
		}
	}
	return t.partition()
}

// header returns a header for one of the two places.
func (t table) header(at, other, entriesAt, size int64) []byte {
	b := make([]byte, sector)
	copy(b, signature)
	binary.LittleEndian.PutUint32(b[8:], revision)
	binary.LittleEndian.PutUint32(b[12:], headerSize)
	for i, v := range []int64{at, other, firstUsable, size - firstUsable} {
		binary.LittleEndian.PutUint64(b[24+8*i:], uint64(v))
	}
	copy(b[56:], t.disk[:])
	binary.LittleEndian.PutUint64(b[72:], uint64(entriesAt))
	binary.LittleEndian.PutUint32(b[80:], entries)
	binary.LittleEndian.PutUint32(b[84:], entrySize)
	binary.LittleEndian.PutUint32(b[88:], crc32.ChecksumIEEE(t.entries))
	binary.LittleEndian.PutUint32(b[16:], crc32.ChecksumIEEE(b[:headerSize]))
	return b
}

// protect returns an MBR with one partition of a type that others leave alone.
func protect(size int64) []byte {
	b := make([]byte, sector)
	copy(b[446:], []byte{0, 0, 2, 0, 0xee, 0xff, 0xff, 0xff, 1, 0, 0, 0})
	binary.LittleEndian.PutUint32(b[458:], uint32(min(size-1, 1<<32-1)))
	b[510], b[511] = 0x55, 0xaa
	return b
}

func read(d io.ReaderAt) (table, error) {
	b := make([]byte, sector)
	if _, err := d.ReadAt(b, sector); err != nil && !errors.Is(err, io.EOF) {
		return table{}, err
	}
	if string(b[:8]) != signature {
		return table{}, ErrNone
	}
	sum, count, each := binary.LittleEndian.Uint32(b[16:]), binary.LittleEndian.Uint32(b[80:]), binary.LittleEndian.Uint32(b[84:])
	binary.LittleEndian.PutUint32(b[16:], 0)
	if binary.LittleEndian.Uint32(b[12:]) != headerSize || crc32.ChecksumIEEE(b[:headerSize]) != sum {
		return table{}, ErrDamaged
	}
	at := binary.LittleEndian.Uint64(b[72:])
	if count != entries || each != entrySize || at != 2 {
		return table{}, fmt.Errorf("%w: %d entries of %d bytes at sector %d are not supported", ErrDamaged, count, each, at)
	}
	t := table{entries: make([]byte, tableSize)}
	copy(t.disk[:], b[56:])
	if _, err := d.ReadAt(t.entries, int64(at)*sector); err != nil {
		return table{}, err
	}
	if crc32.ChecksumIEEE(t.entries) != binary.LittleEndian.Uint32(b[88:]) {
		return table{}, ErrDamaged
	}
	return t, nil
}
