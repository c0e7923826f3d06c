package image

import (
	"encoding/binary"
	"fmt"
)

const sector = 512

// Parts of the format.
const (
	headerSize = 64
	entrySize  = 4
	magic1     = "WithoutFreeSpace"
	magic2     = "WithouFreSpacExt"
	typeDisk   = 2

	stateOpen      = 0x746f6e59
	stateClosed    = 0
	stateExtension = 0x312e3276 // closed, and the extension is valid

	flagEmpty      = 1
	flagConverting = 2
)

// Limits of this package.
const (
	// MinCluster and MaxCluster are the smallest and the largest cluster, in bytes.
	MinCluster = 4 << 10
	MaxCluster = 64 << 20
	// MaxClusters is the largest number of clusters of a disk.
	MaxClusters = 1 << 26
	// DefaultCluster is the size that other software uses.
	DefaultCluster = 1 << 20
)

// The geometry that is written; nothing depends on it.
const (
	heads        = 16
	trackSectors = 32
)

// Header describes an image file.
type Header struct {
	Version   int   // 1 or 2
	Cluster   int64 // bytes
	Size      int64 // of the disk, in bytes
	DataStart int64 // bytes
	Heads     uint32
	Cylinders uint32

	entries   int64
	state     uint32
	flags     uint32
	extension int64 // bytes; 0: none
}

// InUse tells that the image is open for writing, or that its last user has crashed.
func (h Header) InUse() bool { return h.state == stateOpen }

// tableEnd returns where the table ends in the file.
func (h Header) tableEnd() int64 { return headerSize + entrySize*h.entries }

// unit returns what the table's entries count, in bytes.
func (h Header) unit() int64 {
	if h.Version == 1 {
		return sector
	}
	return h.Cluster
}

// decodeHeader reads a header and checks all that can be checked without the rest of the file.
func decodeHeader(b []byte) (Header, error) {
	if len(b) < headerSize {
		return Header{}, fmt.Errorf("%w: the header is only %d bytes long", ErrFormat, len(b))
	}
	word := func(at int) int64 { return int64(binary.LittleEndian.Uint32(b[at:])) }
	h := Header{
		Heads: uint32(word(20)), Cylinders: uint32(word(24)), Cluster: word(28) * sector, entries: word(32),
		state: uint32(word(44)), DataStart: word(48) * sector, flags: uint32(word(52)),
	}
	sectors := binary.LittleEndian.Uint64(b[36:])
	switch string(b[:16]) {
	case magic1:
		h.Version, sectors = 1, uint64(uint32(sectors))
	case magic2:
		h.Version = 2
	default:
		return Header{}, ErrFormat
	}
	if word(16) != typeDisk {
		return Header{}, fmt.Errorf("%w: unknown type %d", ErrFormat, word(16))
	}
	if h.Cluster < MinCluster || h.Cluster > MaxCluster || h.entries > MaxClusters || sectors > MaxClusters*MaxCluster/sector {
		return Header{}, fmt.Errorf("%w: %d clusters of %d bytes, %d sectors", ErrLimit, h.entries, h.Cluster, sectors)
	}
	h.Size = int64(sectors) * sector
	extension := binary.LittleEndian.Uint64(b[56:])
	if extension > 1<<62/sector {
		return Header{}, damaged("invalid format extension offset (sector %d)", extension)
	}
	h.extension = int64(extension) * sector
	return h, h.check()
}

func (h *Header) check() error {
	if h.DataStart == 0 && h.Version == 1 {
		h.DataStart = roundUp(h.tableEnd(), sector)
	}
	switch {
	case h.Size > h.entries*h.Cluster:
		return damaged("the disk size of %d bytes does not match %d clusters of %d bytes", h.Size, h.entries, h.Cluster)
	case h.DataStart < h.tableEnd():
		return damaged("the data area starts at offset %d, inside the allocation table", h.DataStart)
	case h.Version == 2 && h.DataStart%h.Cluster != 0:
		return damaged("the data area starts at offset %d, which is not cluster-aligned", h.DataStart)
	}
	return nil
}

func (h Header) encode() []byte {
	b := make([]byte, headerSize)
	copy(b, magic2)
	if h.Version == 1 {
		copy(b, magic1)
	}
	for at, v := range map[int]int64{
		16: typeDisk, 20: int64(h.Heads), 24: int64(h.Cylinders), 28: h.Cluster / sector, 32: h.entries,
		44: int64(h.state), 48: h.DataStart / sector, 52: int64(h.flags),
	} {
		binary.LittleEndian.PutUint32(b[at:], uint32(v))
	}
	binary.LittleEndian.PutUint64(b[36:], uint64(h.Size/sector))
	binary.LittleEndian.PutUint64(b[56:], uint64(h.extension/sector))
	return b
}

// sized returns the header for another size of the disk, which is rounded up to a multiple of unit.
// Its data start no earlier than before.
func (h Header) sized(size, unit int64) (Header, error) {
	if size <= 0 || size > MaxClusters*h.Cluster {
		return h, fmt.Errorf("%w: disk size %d with cluster size %d", ErrLimit, size, h.Cluster)
	}
	h.Size = roundUp(size, unit)
	if h.Version == 1 && h.Size/sector > 1<<32-1 {
		return h, fmt.Errorf("%w: a disk of %d bytes requires format version 2", ErrLimit, size)
	}
	h.entries = clustersOf(h.Size, h.Cluster)
	h.Heads, h.Cylinders = heads, uint32(min(h.Size/sector/heads/trackSectors, 1<<32-1))
	if missing := h.tableEnd() - h.DataStart; missing > 0 {
		h.DataStart += roundUp(missing, h.Cluster)
	}
	return h, nil
}

func roundUp(n, to int64) int64 { return (n + to - 1) / to * to }

// clustersOf returns how many clusters hold a size.
func clustersOf(size, cluster int64) int64 { return (size + cluster - 1) / cluster }
