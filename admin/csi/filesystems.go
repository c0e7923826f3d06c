package csi

import (
	"encoding/binary"
	"errors"
	"os"
	"os/exec"
	"slices"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/block"
)

// fileSystem describes a type of file system.
type fileSystem struct {
	name         string
	minimumSize  int64
	mkfsOptions  []string
	uuidOption   string // of mkfs; the UUID follows directly
	mountOptions []string
}

const defaultFileSystem = "ext4"

// A new volume has nothing to discard. A smaller ext4 would have no journal. A clone has the UUID
// of its source, which XFS refuses without nouuid. By default, ext4 would continue to write after
// it has found corruption.
var (
	ext4 = &fileSystem{name: "ext4", minimumSize: 8 << 20, mkfsOptions: []string{"-F", "-q", "-b", "4096", "-m", "0", "-E", "nodiscard"},
		uuidOption: "-U", mountOptions: []string{"errors=remount-ro"}}
	xfs = &fileSystem{name: "xfs", minimumSize: 300 << 20, mkfsOptions: []string{"-f", "-q", "-K"},
		uuidOption: "-muuid=", mountOptions: []string{"nouuid"}}

	fileSystems = map[string]*fileSystem{ext4.name: ext4, xfs.name: xfs}
)

// options returns the options of a mount. Of two that contradict each other, the later one applies.
func (f *fileSystem) options(requested []string, readOnly bool) []string {
	if readOnly { // an overlay would have to store discarded ranges
		return slices.Concat(f.mountOptions, requested, []string{"ro", "nodiscard"})
	}
	return slices.Concat(f.mountOptions, []string{"discard"}, requested)
}

// readFirstBlock returns the block that contains the superblock of ext4 and XFS.
func readFirstBlock(device string) ([]byte, error) {
	file, err := os.Open(device)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	first := make([]byte, block.Size)
	_, err = file.ReadAt(first, 0)
	return first, err
}

// probe reads the type and size of a file system from its superblock. The type is nil for other
// content. Unlike blkid, probe distinguishes that from a read error.
func probe(device string) (_ *fileSystem, bytes int64, _ error) {
	start, err := readFirstBlock(device)
	if err != nil {
		return nil, 0, err
	}
	if string(start[:4]) == "XFSB" { // sb_blocksize and sb_dblocks follow
		return xfs, int64(binary.BigEndian.Uint32(start[4:])) * int64(binary.BigEndian.Uint64(start[8:])), nil
	}
	const blocksLow, logBlockSize, magic, blocksHigh = 0x4, 0x18, 0x38, 0x150
	super, le := start[1024:], binary.LittleEndian
	if le.Uint16(super[magic:]) != unix.EXT4_SUPER_MAGIC {
		return nil, 0, nil
	}
	blocks := int64(le.Uint32(super[blocksHigh:]))<<32 | int64(le.Uint32(super[blocksLow:]))
	return ext4, blocks << (10 + le.Uint32(super[logBlockSize:])), nil
}

// check checks an ext4 file system before it is mounted for writing. XFS recovers in the kernel.
func (n *node) check(f *fileSystem, device string) error {
	if f != ext4 {
		return nil
	}
	const corrected = 3 // higher exit codes mean that errors remain
	_, err := n.run("e2fsck", "-p", device)
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() && exit.ExitCode() <= corrected {
		return nil
	}
	return err
}
