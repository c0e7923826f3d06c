package drive

import (
	"bytes"
	"io"
)

const (
	block = 4096
	// tableArea is how many bytes at each end of a disk a partition table may take.
	tableArea = 32 << 10
	// endArea is how many bytes at each end are searched for data, and zeroed. All known signatures
	// are there.
	endArea = 16 << 20
	// samples is how many places between the ends are searched. A rotating disk takes 3 s for that.
	samples    = 256
	sampleSize = 64 << 10
)

// isBlank reports whether a disk without partitions and signatures looks as if nobody had written
// to it. Encrypted disks and databases on raw devices have data and no signature. Reading all of a
// disk would take a day, so it reads both ends, and samples of the rest.
func isBlank(disk io.ReaderAt, size int64) (bool, error) {
	if empty, err := hasEmptyTables(disk, size); !empty {
		return false, err
	}
	buffer := make([]byte, endArea)
	type extent struct{ at, length int64 }
	extents := []extent{{tableArea, endArea - tableArea}, {size - endArea, endArea - tableArea}}
	for i := range int64(samples) {
		extents = append(extents, extent{endArea + (size-2*endArea)/samples/block*block*i, sampleSize})
	}
	for _, e := range extents {
		if _, err := disk.ReadAt(buffer[:e.length], e.at); err != nil || !isErased(buffer[:e.length]) {
			return false, err
		}
	}
	return true, nil
}

// isErased reports whether each block has only zeros, or only ones, as some flash memory has.
func isErased(data []byte) bool {
	for len(data) > 0 {
		b := data[:min(block, len(data))]
		if b[0] != 0 && b[0] != 0xff || bytes.Count(b, b[:1]) != len(b) {
			return false
		}
		data = data[len(b):]
	}
	return true
}
