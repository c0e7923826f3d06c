package image

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrCut means that some data of an image lies behind the end of its file.
var ErrCut = errors.New("the file is truncated, possibly by an interrupted copy or download")

const sector = 512

// imageFile is a file whose tables are checked.
type imageFile struct {
	io.ReaderAt
	size uint64
}

// openImageFile opens a file or a block device. The caller closes f.
func openImageFile(name string) (c imageFile, f *os.File, err error) {
	if f, err = os.Open(name); err != nil {
		return c, nil, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return c, nil, errors.Join(fmt.Errorf("%s is not a regular file or device: %w", name, err), f.Close())
	}
	return imageFile{f, uint64(size)}, f, nil
}

// holds checks that a part lies within the file.
func (c imageFile) holds(at, length uint64) error {
	if length > c.size || at > c.size-length {
		return fmt.Errorf("%w (it has %d bytes but refers to data at offset %d)", ErrCut, c.size, at)
	}
	return nil
}

// read returns a part of the file, which must be complete.
func (c imageFile) read(at, length uint64) ([]byte, error) {
	if err := c.holds(at, length); err != nil {
		return nil, err
	}
	b := make([]byte, length)
	_, err := c.ReadAt(b, int64(at))
	return b, err
}

// tablePart is how much of a table is read at a time, since the length of a table is only a number
// in the file.
const tablePart = 64 << 10

// entries calls f with each of a table's n entries: numbers of 32 bits, little endian.
func (c imageFile) entries(at, n uint64, f func(i uint64, entry uint32) error) error {
	if n > 1<<40 {
		return ErrCut
	}
	if err := c.holds(at, 4*n); err != nil {
		return err
	}
	for i := uint64(0); i < n; {
		part, err := c.read(at+4*i, min(4*(n-i), tablePart))
		if err != nil {
			return err
		}
		for ; len(part) > 0; part = part[4:] {
			if err := f(i, binary.LittleEndian.Uint32(part)); err != nil {
				return err
			}
			i++
		}
	}
	return nil
}

// completenessChecks has the checks of the formats that the tool reads. It notices itself if a VHD
// or VHDX image lacks whole sectors.
var completenessChecks = map[string]func(imageFile) error{"qcow2": checkQcow2, "ploop": checkPloop, "vdi": checkVDI, "vmdk": checkVMDK,
	"vhd": checkSectors, "vhdx": checkSectors}

// CheckComplete checks that all data of an image lies within the file. It accepts a file whose
// content is of another format.
func CheckComplete(r io.ReaderAt, size int64, format string) error {
	kind, err := Identify(r, size)
	if err != nil || kind.Format != format || completenessChecks[format] == nil {
		return err
	}
	return completenessChecks[format](imageFile{r, uint64(size)})
}

// blocks checks the data of a table that has the position of each block. All blocks have the same
// length, except that the last one may be shorter.
func (c imageFile) blocks(table, n, length, disk uint64, place func(entry uint32) (at uint64, there bool)) error {
	return c.entries(table, n, func(i uint64, entry uint32) error {
		if at, there := place(entry); there && i*length < disk {
			return c.holds(at, min(length, disk-i*length))
		}
		return nil
	})
}

func checkSectors(c imageFile) error { return c.holds(0, uint64(roundToSector(int64(c.size)))) }

func checkPloop(c imageFile) error {
	h, err := c.read(0, 64)
	if err != nil {
		return err
	}
	cluster, disk := sector*uint64(binary.LittleEndian.Uint32(h[28:])), sector*binary.LittleEndian.Uint64(h[36:])
	unit := cluster
	if string(h[:16]) == "WithoutFreeSpace" {
		unit, disk = sector, sector*uint64(binary.LittleEndian.Uint32(h[36:]))
	}
	return c.blocks(64, uint64(binary.LittleEndian.Uint32(h[32:])), cluster, disk, func(entry uint32) (uint64, bool) { return uint64(entry) * unit, entry != 0 })
}

// absentVDI is the lowest entry that means "no data".
const absentVDI = 0xfffffffe

func checkVDI(c imageFile) error {
	h, err := c.read(0, 0x188)
	if err != nil {
		return err
	}
	word := func(at int) uint64 { return uint64(binary.LittleEndian.Uint32(h[at:])) }
	if word(0x17c) != 0 { // the tool ignores the field, and would shift the data
		return fmt.Errorf("%w: its blocks have extra data; clone the disk with VBoxManage first", ErrMisread)
	}
	data, block, disk := word(0x158), word(0x178), binary.LittleEndian.Uint64(h[0x170:])
	return c.blocks(word(0x154), word(0x180), block, disk, func(entry uint32) (uint64, bool) { return data + uint64(entry)*block, entry < absentVDI })
}
