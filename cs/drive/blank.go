package drive

import (
	"bytes"
	"context"
	"io"
	"os"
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

// Idle returns the content of a disk that nothing on this host uses, or else ErrInUse. Unlike a
// claim, it does not keep others from taking the disk meanwhile.
func (d Disk) Idle(ctx context.Context) (c Content, err error) {
	probe := &Claim{Disk: d}
	if users := d.Users(); len(users) > 0 {
		return c, probe.inUse(users[0])
	}
	if err := probe.exclude(); err != nil {
		return c, err
	}
	probe.Release()
	if c, err = d.Probe(ctx); err != nil {
		return c, err
	}
	if probe.Content = c; len(c.Volumes) > 0 {
		err = probe.findUnfinished()
		return probe.Content, err
	}
	disk, err := os.Open(d.Path())
	if err != nil {
		return c, err
	}
	defer disk.Close()
	blank, err := isBlank(disk, d.Size())
	c.Unknown = !blank
	return c, err
}
