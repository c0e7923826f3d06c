package image

import (
	"io"

	"pstorage/blockstore/block"
)

// ReadAt implements io.ReaderAt, for ranges that need not be aligned.
func (d *Disk) ReadAt(p []byte, offset int64) (int, error) {
	n, err := d.bytes(p, offset, func(p []byte, at int64) error { return d.readPart(nil, p, at) })
	if err == nil && n < len(p) {
		err = io.EOF
	}
	return n, err
}

// WriteAt implements io.WriterAt, for ranges that need not be aligned.
func (d *Disk) WriteAt(p []byte, offset int64) (int, error) {
	if d.readOnly {
		return 0, block.ErrReadOnly
	}
	if failed := d.failed.Load(); failed != nil {
		return 0, *failed
	}
	n, err := d.bytes(p, offset, func(p []byte, at int64) error { return d.writePart(nil, p, at) })
	if err == nil && n < len(p) {
		err = block.ErrRange
	}
	return n, err
}

// bytes calls do for each cluster's part of a range, as far as that is within the disk.
func (d *Disk) bytes(p []byte, offset int64, do func([]byte, int64) error) (int, error) {
	d.life.RLock()
	defer d.life.RUnlock()
	if d.closed {
		return 0, block.ErrClosed
	}
	if offset < 0 {
		return 0, block.ErrRange
	}
	length := max(0, min(int64(len(p)), d.Size()-offset))
	if err := d.each(offset, length, func(at, from, to int64) error { return do(p[from:to], at) }); err != nil {
		return 0, err
	}
	return int(length), nil
}
