package sim

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/itest/harness/blockdata"
)

const (
	chunkSize    = 1 << 20
	chunkSectors = chunkSize / block.SectorSize
	blockSectors = block.Size / block.SectorSize
)

// Every word of a written sector has the sector's value, combined with its place. So torn and
// misplaced sectors can be recognized. Value 0 means zeros. The sectors of three values in four end
// with their own CRC32C, so most overwrites leave a block's checksum as it was.

// recurringValues are written more than once, and have the same bytes in every place. Each other
// value belongs to one write.
var recurringValues = []uint64{0, 1<<16 + 1, 1<<16 + 2}

func recurs(id uint64) bool { return slices.Contains(recurringValues, id) }

// putValue writes one of recurringValues.
func (u *user) putValue(id uint64, first, count int64) {
	if o, req := u.begin(first, count, false, id); u.do(req) {
		u.p.host.s.history.end(o)
	}
}

func fillSector(data []byte, id uint64, sector int64) {
	if id == 0 {
		clear(data)
		return
	}
	if recurs(id) {
		sector = 0
	}
	for i := range block.SectorSize / 8 {
		binary.LittleEndian.PutUint64(data[8*i:], id<<32|uint64(sector)<<8&0xffffff00|uint64(i))
	}
	if id%4 != 0 {
		blockdata.Seal(data)
	}
}

func fillSectors(data []byte, id uint64, first int64) {
	for sector := range slices.Chunk(data, block.SectorSize) {
		fillSector(sector, id, first)
		first++
	}
}

// readSectors returns the value of each sector.
func readSectors(data []byte, first int64) ([]uint64, error) {
	ids, want := make([]uint64, len(data)/block.SectorSize), make([]byte, block.SectorSize)
	for n := range ids {
		got := data[n*block.SectorSize:][:block.SectorSize]
		ids[n] = binary.LittleEndian.Uint64(got) >> 32
		if fillSector(want, ids[n], first+int64(n)); !bytes.Equal(got, want) {
			return nil, fmt.Errorf("sector %d has bytes that were never written there: %x...%x", first+int64(n), got[:16], got[len(got)-16:])
		}
	}
	return ids, nil
}
