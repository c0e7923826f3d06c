package image

import (
	"errors"
	"fmt"
	"io"
	"iter"
	"math/bits"

	"pstorage/blockstore/block"
)

// layer is one file of an image.
type layer struct {
	file  File
	head  Header
	raw   bool    // the file has the plain contents of the disk
	table entries // empty if raw
	// stores reports whether a range of a raw file has data. If it is nil, all ranges have.
	stores func(offset, length int64) bool
}

// openLayer reads a file's header and table.
func openLayer(file File) (*layer, error) {
	length, err := file.Size()
	if err != nil {
		return nil, err
	}
	b := make([]byte, min(length, headerSize))
	if err := readFull(file, b, 0); err != nil {
		return nil, err
	}
	head, err := decodeHeader(b)
	if err != nil {
		return nil, err
	}
	if head.tableEnd() > length {
		return nil, damaged("the allocation table ends at offset %d, but the file ends at %d", head.tableEnd(), length)
	}
	if (length-head.DataStart)/head.Cluster > maxSlots {
		return nil, fmt.Errorf("%w: file size %d with cluster size %d", ErrLimit, length, head.Cluster)
	}
	table, err := readEntries(file, head.entries)
	return &layer{file: file, head: head, table: table}, err
}

// openRaw takes a file for the plain contents of a disk.
func openRaw(file File, cluster int64) (*layer, error) {
	length, err := file.Size()
	if err != nil {
		return nil, err
	}
	if cluster < MinCluster || cluster > MaxCluster || cluster%sector != 0 || length > MaxClusters*cluster {
		return nil, fmt.Errorf("%w: file size %d with cluster size %d", ErrLimit, length, cluster)
	}
	return &layer{file: file, raw: true, head: Header{Cluster: cluster, Size: length, entries: (length + cluster - 1) / cluster}}, nil
}

// place returns where the data of a cluster are in the file, and false if it has none.
func (l *layer) place(cluster int64) (int64, bool) {
	if l.raw {
		at := cluster * l.head.Cluster
		return at, cluster < l.head.entries && (l.stores == nil || l.stores(at, l.head.Cluster))
	}
	entry := l.table.get(cluster)
	return int64(entry) * l.head.unit(), entry != 0
}

// read reads a part of the disk that lies within one cluster, whose data are at place.
func (l *layer) read(by *block.Request, p []byte, offset, place int64) error {
	have := max(0, min(int64(len(p)), l.head.Size-offset))
	clear(p[have:]) // a lower image may be smaller than the disk
	return readFull(fileFor(by, l.file), p[:have], place+offset%l.head.Cluster)
}

func readFull(r io.ReaderAt, p []byte, at int64) error {
	if len(p) == 0 {
		return nil
	}
	n, err := r.ReadAt(p, at)
	switch {
	case err != nil && !errors.Is(err, io.EOF):
		return err
	case n < len(p):
		return damaged("unexpected end of file while reading %d bytes at offset %d", len(p), at)
	}
	return nil
}

const (
	// maxSlots is the most clusters that an image file may have, used or not.
	maxSlots = 2 * MaxClusters
	// maxFree is the most unused clusters that one opening of an image reuses.
	maxFree = 1 << 20
)

// slots is which clusters of a file are taken; the first one is where the data start.
type slots struct {
	start, cluster int64
	taken          []uint64
	count          int64
}

func newSlots(h Header, length int64) *slots {
	count := max(0, length-h.DataStart) / h.Cluster
	return &slots{start: h.DataStart, cluster: h.Cluster, count: count, taken: make([]uint64, (count+63)/64)}
}

// claim takes the slot at a place of the file.
func (s *slots) claim(place int64) error {
	n := (place - s.start) / s.cluster
	switch {
	case place < s.start || (place-s.start)%s.cluster != 0:
		return damaged("data offset %d is not cluster-aligned", place)
	case n >= s.count:
		return damaged("data offset %d is beyond the end of the file", place)
	case s.has(n):
		return damaged("data offset %d is referenced twice", place)
	}
	s.taken[n/64] |= 1 << (n % 64)
	return nil
}

func (s *slots) has(n int64) bool { return s.taken[n/64]&(1<<(n%64)) != 0 }

// unused counts the slots that are not claimed.
func (s *slots) unused() int64 {
	n := s.count
	for _, word := range s.taken {
		n -= int64(bits.OnesCount64(word))
	}
	return n
}

// gaps yields the offset and length of each run of slots that are not claimed.
func (s *slots) gaps() iter.Seq2[int64, int64] {
	return func(yield func(int64, int64) bool) {
		for n := int64(0); n < s.count; n++ {
			first := n
			for n < s.count && !s.has(n) {
				n++
			}
			if n > first && !yield(s.start+first*s.cluster, (n-first)*s.cluster) {
				return
			}
		}
	}
}

// free returns up to maxFree places that are not claimed.
func (s *slots) free() (places []int64) {
	for offset, length := range s.gaps() {
		for at := offset; at < offset+length && len(places) < maxFree; at += s.cluster {
			places = append(places, at)
		}
	}
	return places
}

// claimTable claims the clusters of a whole table.
func (s *slots) claimTable(l *layer) error {
	for cluster := range l.table.allocated() {
		place, _ := l.place(cluster)
		if err := s.claim(place); err != nil {
			return fmt.Errorf("cluster %d: %w", cluster, err)
		}
	}
	return nil
}

// ReadHeader reads the header of an image file, also of one that is in use.
func ReadHeader(r io.ReaderAt) (Header, error) {
	b := make([]byte, headerSize)
	if err := readFull(r, b, 0); err != nil {
		return Header{}, err
	}
	return decodeHeader(b)
}
