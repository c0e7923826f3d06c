package cache

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"

	"pstorage/blockstore/block"
	"pstorage/cs/disk"
)

// Parts of the format.
const (
	magic   = "PSTCACHE"
	version = 2

	flagClean     = 1
	flagChecksums = 2

	headerSumAt = 40
	slotsAt     = SlotSize
	volumeSize  = 48
	entrySize   = 18
	sumsSize    = 4 * slotBlocks
)

var order = binary.LittleEndian

// header has the fields between the header's version and its checksum, in their order.
type header struct {
	Flags, Slots       uint32
	Volumes, Entries   uint32
	IndexSum           uint32
	BootHand, MainHand uint32
}

// indexAt returns where the index begins in the file.
func indexAt(slots uint32) int64 { return slotsAt + int64(slots)*SlotSize }

// fileSize returns the size of a file with room for the largest index: a volume for each slot.
func fileSize(slots uint32) int64 {
	return indexAt(slots) + wholeBlocks(int64(slots)*(volumeSize+entrySize+sumsSize))
}

func wholeBlocks(n int64) int64 { return (n + block.Size - 1) / block.Size * block.Size }

// readHeader returns the zero header for a file that is new, or is a cache of which nothing can be
// used.
func readHeader(file File) (header, error) {
	size, err := file.Size()
	if err != nil || size == 0 {
		return header{}, err
	}
	page := disk.Buffer(block.Size)
	if _, err := file.ReadAt(page, 0); err != nil && !errors.Is(err, io.EOF) {
		return header{}, err
	}
	cutOff := size <= block.Size && bytes.HasPrefix([]byte(magic), bytes.TrimRight(page, "\x00"))
	if !bytes.HasPrefix(page, []byte(magic)) && !cutOff {
		return header{}, ErrForeign
	}
	return decodeHeader(page), nil
}

func decodeHeader(page []byte) (h header) {
	if order.Uint32(page[len(magic):]) != version || order.Uint32(page[headerSumAt:]) != crc32.Checksum(page[:headerSumAt], castagnoli) {
		return header{}
	}
	_, err := binary.Decode(page[len(magic)+4:], order, &h)
	if size := int64(h.Slots) * SlotSize; err != nil || size < MinSize || size > MaxSize {
		return header{}
	}
	return h
}

// writeHeader writes the header durably.
func writeHeader(file File, h header) error {
	page := disk.Buffer(block.Size)
	fields, err := binary.Append(order.AppendUint32(append(page[:0], magic...), version), order, h)
	if err != nil {
		return err
	}
	order.PutUint32(page[headerSumAt:], crc32.Checksum(fields, castagnoli))
	if _, err := file.WriteAt(page, 0); err != nil {
		return err
	}
	return file.Sync()
}

func appendVolume(to []byte, g *generation) []byte {
	to = append(to, g.id.Cluster[:]...)
	for _, n := range [...]uint64{g.id.File, uint64(g.id.Created), g.lease.Epoch, g.lease.Losses} {
		to = order.AppendUint64(to, n)
	}
	return to
}

func decodeVolume(p []byte) (ID, Lease) {
	return ID{[16]byte(p), order.Uint64(p[16:]), int64(order.Uint64(p[24:]))}, Lease{order.Uint64(p[32:]), order.Uint64(p[40:])}
}

// entry is a slot as the file's index has it, without its checksums.
type entry struct {
	place, volume uint32
	unit          uint64
	valid         blocks
}

func appendEntry(to []byte, e entry, sums []uint32) []byte {
	to = order.AppendUint32(order.AppendUint32(to, e.place), e.volume)
	to = order.AppendUint16(order.AppendUint64(to, e.unit), uint16(e.valid))
	for _, sum := range sums {
		to = order.AppendUint32(to, sum)
	}
	return to
}

func decodeEntry(p []byte) entry {
	return entry{order.Uint32(p), order.Uint32(p[4:]), order.Uint64(p[8:]), blocks(order.Uint16(p[16:]))}
}

func decodeSums(p []byte, sums []uint32) {
	for i := range sums {
		sums[i] = order.Uint32(p[entrySize+4*i:])
	}
}
