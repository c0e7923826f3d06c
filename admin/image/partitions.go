package image

import (
	"bytes"
	"encoding/binary"
	"io"
)

// Constants for the first sectors of a disk: the position of the partition table (MBR), and the
// mark of a GPT, which follows.
const (
	tableMBR      = 446
	entryMBR      = 16
	protectiveMBR = 0xee
	markGPT       = "EFI PART"
)

// DiskSize returns the size of a disk according to its partition table; 0 if there is none. A raw
// image that is smaller was cut short, or is meant to be smaller. Nothing else in the file tells.
func DiskSize(r io.ReaderAt) (int64, error) {
	head, err := readSome(r, 0, 2*sector)
	if err != nil || len(head) < sector || head[510] != 0x55 || head[511] != 0xaa {
		return 0, err
	}
	end := uint64(0)
	for entry := range 4 {
		e := head[tableMBR+entry*entryMBR:]
		first, n := uint64(binary.LittleEndian.Uint32(e[8:])), uint64(binary.LittleEndian.Uint32(e[12:]))
		switch {
		case e[0]&0x7f != 0:
			return 0, nil // the first sector of a file system, with code in the place of a table
		case e[4] == protectiveMBR:
			return sizeGPT(head[sector:]), nil
		case e[4] != 0 && first != 0:
			end = max(end, first+n)
		}
	}
	return int64(end * sector), nil
}

// SizeByGPT returns the size of the disk that begins with head, or 0 if it has no GPT. Unlike an
// MBR, a GPT records the last sector of the disk.
func SizeByGPT(head []byte) int64 {
	if len(head) < 2*sector {
		return 0
	}
	return sizeGPT(head[sector:])
}

// sizeGPT returns the size up to the backup GPT, in the last sector of the disk. It does not
// support disks with sectors of 4096 bytes, which have the first GPT elsewhere.
func sizeGPT(header []byte) int64 {
	if !bytes.HasPrefix(header, []byte(markGPT)) {
		return 0
	}
	last := binary.LittleEndian.Uint64(header[32:])
	if last >= 1<<50 {
		return 0
	}
	return int64(last+1) * sector
}
