package image

import (
	"errors"
	"io"
	"iter"
	"slices"

	"pstorage/blockstore/block"
)

// Part is a range of a split disk: the first Size bytes of Disk.
type Part struct {
	Disk *Disk
	Size int64
}

// Join returns a read-only disk that consists of parts, one after the other. It closes them.
func Join(parts []Part) *Disk {
	j, size := &joined{parts: parts}, int64(0)
	for _, p := range parts {
		size += p.Size
		j.ends = append(j.ends, size)
	}
	cluster := parts[0].Disk.cluster
	head := Header{Cluster: cluster, Size: size, entries: clustersOf(size, cluster)}
	d := &Disk{readOnly: true, cluster: cluster, layers: []*layer{{file: j, raw: true, head: head, stores: j.stores}}}
	d.size.Store(size)
	d.noteLeases()
	return d
}

// joined is the plain contents of a split disk, as a File.
type joined struct {
	parts []Part
	ends  []int64 // of each part
}

// span is a range within one part.
type span struct {
	disk           *Disk
	offset, length int64
}

// spans divides a range among the parts.
func (j *joined) spans(offset, length int64) iter.Seq[span] {
	return func(yield func(span) bool) {
		i, _ := slices.BinarySearch(j.ends, offset+1)
		for end := offset + length; i < len(j.parts) && offset < end; i++ {
			p, next := j.parts[i], min(end, j.ends[i])
			if !yield(span{p.Disk, offset - (j.ends[i] - p.Size), next - offset}) {
				return
			}
			offset = next
		}
	}
}

// stores reports whether any image has data in a range.
func (j *joined) stores(offset, length int64) bool {
	for s := range j.spans(offset, length) {
		for cluster := s.offset / s.disk.cluster; cluster*s.disk.cluster < s.offset+s.length; cluster++ {
			if s.disk.stored(cluster) {
				return true
			}
		}
	}
	return false
}

func (j *joined) ReadAt(p []byte, offset int64) (n int, err error) {
	for s := range j.spans(offset, int64(len(p))) {
		if _, err := s.disk.ReadAt(p[n:][:s.length], s.offset); err != nil {
			return n, err
		}
		n += int(s.length)
	}
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (j *joined) Size() (int64, error)               { return j.ends[len(j.ends)-1], nil }
func (j *joined) WriteAt([]byte, int64) (int, error) { return 0, block.ErrReadOnly }
func (j *joined) Truncate(int64) error               { return block.ErrReadOnly }
func (j *joined) Zero(_, _ int64) error              { return block.ErrReadOnly }
func (j *joined) Sync() error                        { return nil }

// Lost implements leased.
func (j *joined) Lost() bool {
	return slices.ContainsFunc(j.parts, func(p Part) bool { return p.Disk.dead() != nil })
}

func (j *joined) Close() (err error) {
	for _, p := range j.parts {
		err = errors.Join(err, p.Disk.Close())
	}
	return err
}
