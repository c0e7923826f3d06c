package image

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
)

// QEMU coordinates the users of an image with shared locks on single bytes (block/file-posix.c).
const (
	writerLockByte   = 101 // locked by each writer
	noWriterLockByte = 201 // locked by each user that tolerates no other writer
)

// Disk is the disk of an image that is read without the tool, in whole sectors. Its methods are
// those of a block.Device.
type Disk interface {
	io.ReaderAt
	Size() int64
	Extents(ctx context.Context, offset, length int64, limit int) ([]block.Extent, error)
}

// NeedsTool reports whether images of a format cannot be opened as a Disk.
func (f Format) NeedsTool() bool { return f.Name != Raw && f.Name != "vhd" }

// Disk opens an image whose format needs no tool.
func (p Part) Disk(f Format) (Disk, error) {
	if f.Name == Raw {
		return RawDisk{p}, nil
	}
	return openVHD(p)
}

// RawDisk reads a raw image without the tool. Its last sector is padded with zeros.
type RawDisk struct{ Part Part }

// OpenRaw opens a raw image file or a block device, and keeps QEMU from writing to it until the
// file is closed.
func OpenRaw(name string) (RawDisk, error) {
	f, err := os.Open(name)
	if err != nil {
		return RawDisk{}, err
	}
	size, err := rawSize(f)
	if err == nil && !excludeWriters(f) {
		err = ErrInUse
	}
	if err != nil {
		return RawDisk{}, errors.Join(err, f.Close())
	}
	return RawDisk{Part{File: f, Size: size}}, nil
}

func rawSize(f *os.File) (int64, error) {
	if info, err := f.Stat(); err == nil && info.IsDir() {
		return 0, fmt.Errorf("%s is a directory", f.Name())
	}
	size, err := f.Seek(0, io.SeekEnd) // also works for a device
	if err == nil && size == 0 {
		err = fmt.Errorf("%s is empty", f.Name())
	}
	return size, err
}

// excludeWriters reports whether no QEMU process writes to the file. On a file system without
// locks, QEMU cannot announce itself either.
func excludeWriters(f *os.File) bool {
	_ = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: noWriterLockByte, Len: 1})
	probe := unix.Flock_t{Type: unix.F_WRLCK, Start: writerLockByte, Len: 1}
	return unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &probe) != nil || probe.Type == unix.F_UNLCK
}

func roundToSector(n int64) int64 { return (n + sector - 1) / sector * sector }

// Size returns the size of the disk, in whole sectors.
func (d RawDisk) Size() int64 { return roundToSector(d.Part.Size) }

// ReadAt implements io.ReaderAt for ranges within the disk.
func (d RawDisk) ReadAt(p []byte, offset int64) (int, error) {
	stored := min(int64(len(p)), d.Part.Size-offset)
	if n, err := d.Part.File.ReadAt(p[:stored], d.Part.Offset+offset); errors.Is(err, io.EOF) {
		return n, fmt.Errorf("%s: %w", d.Part.File.Name(), ErrCut)
	} else if err != nil {
		return n, err
	}
	clear(p[stored:])
	return len(p), nil
}

// Extents returns the extent at an offset, as a block.Device does. A range counts as data unless
// the file system reports a hole.
func (d RawDisk) Extents(_ context.Context, offset, length int64, _ int) ([]block.Extent, error) {
	f, at := d.Part.File, d.Part.Offset+offset
	data, err := f.Seek(at, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) { // a hole up to the end, which is early if the file has shrunk
		data, err = f.Seek(0, io.SeekEnd)
	}
	if hole := (data - at) / sector * sector; err == nil && hole > 0 {
		return []block.Extent{{Offset: offset, Length: min(length, hole), Zero: true}}, nil
	}
	if end, err := f.Seek(at, unix.SEEK_HOLE); err == nil && end > at {
		length = min(length, roundToSector(end-at))
	}
	return []block.Extent{{Offset: offset, Length: length, Allocated: true}}, nil
}
