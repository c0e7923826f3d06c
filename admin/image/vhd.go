package image

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/bits"

	"pstorage/blockstore/block"
)

// VHD images are read here, because the tool sizes most of them by their geometry, which is rounded
// down, and ignores the bitmaps. All numbers are big endian.
//
//	fixed:   | data | footer |
//	dynamic: | copy of the footer | header | block table | bitmap, block | ... | footer |

// Offsets of the fields in the footer and in the header of a dynamic image.
const (
	headerAtVHD    = 16
	sizeAtVHD      = 48
	typeAtVHD      = 60
	footerSumAtVHD = 64

	tableAtVHD     = 16
	entriesAtVHD   = 28
	blockSizeAtVHD = 32
)

const (
	fixedVHD     = 2
	dynamicVHD   = 3
	headerVHD    = "cxsparse"
	absentVHD    = 0xffffffff
	maxBlocksVHD = 1 << 26 // the largest disk, in blocks of 32 KiB
)

// findFooter returns the footer, or its copy if that is missing or corrupt. It also returns the
// length of the file without the footer, which has only 511 bytes in the oldest images.
func findFooter(c imageFile) (footer []byte, end uint64, _ error) {
	for _, at := range []uint64{c.size - min(c.size, sector), c.size - min(c.size, sector-1), 0} {
		footer, err := readSome(c, int64(at), int64(min(sector, c.size-at)))
		if err != nil {
			return nil, 0, err
		}
		if len(footer) >= sector-1 && bytes.HasPrefix(footer, []byte(footerVHD)) && isIntactFooter(footer) {
			return footer, at, nil
		}
	}
	return nil, 0, fmt.Errorf("%w or truncated: it has no intact VHD footer", ErrDamaged)
}

func isIntactFooter(footer []byte) bool {
	var sum uint32
	for i, b := range footer {
		if i < footerSumAtVHD || i >= footerSumAtVHD+4 {
			sum += uint32(b)
		}
	}
	return binary.BigEndian.Uint32(footer[footerSumAtVHD:]) == ^sum
}

func sizeVHD(c imageFile) (uint64, error) {
	footer, _, err := findFooter(c)
	if err != nil {
		return 0, err
	}
	return binary.BigEndian.Uint64(footer[sizeAtVHD:]), nil
}

// openVHD checks that an image is complete, and returns its disk.
func openVHD(p Part) (Disk, error) {
	c := imageFile{p.Reader(), uint64(p.Size)}
	footer, end, err := findFooter(c)
	if err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint64(footer[sizeAtVHD:])
	switch kind := binary.BigEndian.Uint32(footer[typeAtVHD:]); {
	case kind == differencingVHD:
		return nil, ErrParent
	case size == 0 || size > maxSectors*sector || kind != fixedVHD && kind != dynamicVHD:
		return nil, fmt.Errorf("%w: its footer states type %d and %d bytes", ErrDamaged, kind, size)
	case kind == fixedVHD:
		return RawDisk{Part{p.File, p.Offset, int64(size)}}, imageFile{c, end}.holds(0, size)
	}
	d := &dynamicDisk{file: c, size: roundToSector(int64(size))}
	return d, d.readTable(binary.BigEndian.Uint64(footer[headerAtVHD:]))
}

// dynamicDisk is the disk of a dynamic VHD image.
type dynamicDisk struct {
	file        imageFile
	size, block int64
	table       []byte
}

func (d *dynamicDisk) readTable(headerAt uint64) error {
	h, err := d.file.read(headerAt, blockSizeAtVHD+4)
	if err != nil {
		return err
	}
	d.block = int64(binary.BigEndian.Uint32(h[blockSizeAtVHD:]))
	if !bytes.HasPrefix(h, []byte(headerVHD)) || d.block < sector || bits.OnesCount64(uint64(d.block)) != 1 {
		return fmt.Errorf("%w: invalid VHD header", ErrDamaged)
	}
	blocks := (d.size-1)/d.block + 1
	if blocks > min(maxBlocksVHD, int64(binary.BigEndian.Uint32(h[entriesAtVHD:]))) {
		return fmt.Errorf("%w: its block table does not cover the disk", ErrDamaged)
	}
	if d.table, err = d.file.read(binary.BigEndian.Uint64(h[tableAtVHD:]), 4*uint64(blocks)); err != nil {
		return err
	}
	for offset := int64(0); offset < d.size && err == nil; offset += d.block {
		if at, present := d.find(offset); present {
			err = d.file.holds(uint64(at), uint64(d.bitmapSize()+min(d.block, d.size-offset)))
		}
	}
	return err
}

func (d *dynamicDisk) bitmapSize() int64 { return roundToSector((d.block/sector + 7) / 8) }

// find returns the position of the bitmap of the block with an offset.
func (d *dynamicDisk) find(offset int64) (at int64, present bool) {
	entry := binary.BigEndian.Uint32(d.table[offset/d.block*4:])
	return int64(entry) * sector, entry != absentVHD
}

// Size implements Disk.
func (d *dynamicDisk) Size() int64 { return d.size }

// Extents implements Disk. It returns one block at a time.
func (d *dynamicDisk) Extents(_ context.Context, offset, length int64, _ int) ([]block.Extent, error) {
	_, present := d.find(offset)
	return []block.Extent{{Offset: offset, Length: min(length, d.block-offset%d.block), Allocated: present, Zero: !present}}, nil
}

// ReadAt implements Disk.
func (d *dynamicDisk) ReadAt(p []byte, offset int64) (n int, err error) {
	for n < len(p) && err == nil {
		at := offset + int64(n)
		piece := p[n:][:min(int64(len(p)-n), d.block-at%d.block)]
		n, err = n+len(piece), d.readInBlock(piece, at)
	}
	return n, err
}

// readInBlock returns zeros for the sectors that were never written. On a logical volume, their
// place in the file has whatever was there before.
func (d *dynamicDisk) readInBlock(p []byte, offset int64) error {
	at, present := d.find(offset)
	if !present {
		clear(p)
		return nil
	}
	bitmap, err := d.file.read(uint64(at), uint64(d.bitmapSize()))
	if err != nil {
		return err
	}
	if _, err := d.file.ReadAt(p, at+d.bitmapSize()+offset%d.block); err != nil {
		return err
	}
	for number := offset % d.block / sector; len(p) > 0; p, number = p[sector:], number+1 {
		if bitmap[number/8]&(0x80>>(number%8)) == 0 {
			clear(p[:sector])
		}
	}
	return nil
}
