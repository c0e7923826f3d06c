package filesystem

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"golang.org/x/sys/unix"
)

// Usage says how full a file system is.
type Usage struct {
	Type         string // xfs, or ext4 for its older versions too; not told if it is mounted
	Size, Free   int64  // bytes
	Inodes       int64
	UnusedInodes int64
}

// Positions in superblocks, and their marks.
const (
	headLength = 4096
	extStart   = 1024
	extMagic   = 0xef53
	ext64Bit   = 0x80
	xfsMagic   = "XFSB"
)

// Read reads the superblock of a file system that is not mounted.
func Read(r io.ReaderAt) (Usage, error) {
	b := make([]byte, headLength)
	if _, err := r.ReadAt(b, 0); err != nil && !errors.Is(err, io.EOF) {
		return Usage{}, err
	}
	if string(b[:4]) == xfsMagic {
		return readXFS(b), nil
	}
	if b = b[extStart:]; binary.LittleEndian.Uint16(b[56:]) == extMagic {
		return readExt(b), nil
	}
	return Usage{}, fmt.Errorf("%w: neither ext4 nor xfs", ErrType)
}

// Mounted asks the file system that is mounted on a folder.
func Mounted(dir string) (Usage, error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return Usage{}, err
	}
	return Usage{Size: int64(s.Blocks) * s.Bsize, Free: int64(s.Bfree) * s.Bsize, Inodes: int64(s.Files), UnusedInodes: int64(s.Ffree)}, nil
}

func readExt(b []byte) Usage {
	word := func(at int) int64 { return int64(binary.LittleEndian.Uint32(b[at:])) }
	size, free, block := word(4), word(12), int64(1024)<<(word(24)&0xf)
	if word(96)&ext64Bit != 0 {
		size, free = size|word(0x150)<<32, free|word(0x158)<<32
	}
	return Usage{Type: "ext4", Size: (size - word(0x248)) * block, Free: free * block, Inodes: word(0), UnusedInodes: word(16)}
}

func readXFS(b []byte) Usage {
	long := func(at int) int64 { return int64(binary.BigEndian.Uint64(b[at:])) }
	block, blocks, free := int64(binary.BigEndian.Uint32(b[4:])), long(8), long(144)
	inodes, perBlock, limit := long(128), int64(1)<<(b[123]&0xf), int64(b[127])
	all := inodes + free*perBlock // new ones take free blocks, up to a part of the disk
	if limit != 0 {
		all = min(all, max(inodes, blocks*limit/100*perBlock))
	}
	used := inodes - long(136)
	log := int64(binary.BigEndian.Uint32(b[96:]))
	return Usage{Type: "xfs", Size: (blocks - log) * block, Free: free * block, Inodes: all, UnusedInodes: all - used}
}
