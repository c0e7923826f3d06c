package image

import (
	"encoding/binary"
	"fmt"
)

// Constants of the two formats in which ESXi stores the changes since a snapshot.
const (
	perTableCOWD = 4096

	seSparseGrain     = 8  // sectors
	seSparseTable     = 64 // sectors
	seSparseAllocated = 3  // in the highest four bits of a table's entry
)

// checkCOWD checks a vmfsSparse extent (-delta.vmdk).
func checkCOWD(c imageFile) error {
	h, err := c.read(0, 28)
	if err != nil {
		return err
	}
	word := func(at int) uint64 { return uint64(binary.LittleEndian.Uint32(h[at:])) }
	grain, directory, tables := word(16), word(20), word(24)
	return c.entries(directory*sector, tables, func(_ uint64, table uint32) error {
		if table == 0 {
			return nil
		}
		return c.entries(uint64(table)*sector, perTableCOWD, func(_ uint64, at uint32) error {
			if at == 0 {
				return nil
			}
			return c.holds(uint64(at)*sector, grain*sector)
		})
	})
}

// checkSESparse checks a seSparse extent (-sesparse.vmdk). Its entries have 64 bits, of which the
// lower half is read first.
func checkSESparse(c imageFile) error {
	h, err := c.read(0, 208)
	if err != nil {
		return err
	}
	word := func(at int) uint64 { return binary.LittleEndian.Uint64(h[at:]) }
	if word(24) != seSparseGrain || word(32) != seSparseTable {
		return fmt.Errorf("%w: invalid seSparse header", ErrDamaged)
	}
	directory, directorySize, tables, grains := word(128), word(136), word(144), word(192)
	return c.wideEntries(directory, directorySize, func(table uint64) error {
		if table == 0 {
			return nil
		}
		return c.wideEntries(tables+uint64(uint32(table))*seSparseTable, seSparseTable, func(entry uint64) error {
			if entry>>60 != seSparseAllocated {
				return nil
			}
			grain := entry>>48&0xfff | entry&(1<<48-1)<<12
			return c.holds((grains+grain*seSparseGrain)*sector, seSparseGrain*sector)
		})
	})
}

// wideEntries calls f with each 64-bit entry of a table, whose position and length are in sectors.
func (c imageFile) wideEntries(at, length uint64, f func(entry uint64) error) error {
	var low uint32
	return c.entries(at*sector, length*sector/4, func(i uint64, half uint32) error {
		if i%2 == 0 {
			low = half
			return nil
		}
		return f(uint64(half)<<32 | uint64(low))
	})
}
