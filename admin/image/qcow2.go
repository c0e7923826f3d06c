package image

import (
	"encoding/binary"
	"fmt"
	"math/bits"
)

// Constants of qcow2: features that change the meaning of the tables, and flags of the entries.
const (
	externalQcow2 = 1 << 2 // the data is in another file
	extendedQcow2 = 1 << 4 // entries have a second word, with a bit for each part of a cluster

	compressedEntry = 1 << 62
	zeroEntry       = 1
	offsetMask      = 1<<56 - 1<<9
)

// qcow2 has the fields of a header that say where the data is.
type qcow2 struct {
	imageFile
	bits, disk, features uint64
}

func (q qcow2) cluster() uint64 { return 1 << q.bits }

// entry returns the size of an entry in the tables of the second level.
func (q qcow2) entry() uint64 {
	if q.features&extendedQcow2 != 0 {
		return 16
	}
	return 8
}

func checkQcow2(c imageFile) error {
	h, err := c.read(0, 80)
	if err != nil {
		return err
	}
	q := qcow2{imageFile: c, bits: uint64(binary.BigEndian.Uint32(h[20:])), disk: binary.BigEndian.Uint64(h[24:])}
	if binary.BigEndian.Uint32(h[4:]) > 2 {
		q.features = binary.BigEndian.Uint64(h[72:])
	}
	if q.bits < 9 || q.bits > 21 {
		return fmt.Errorf("invalid qcow2 cluster size of 2^%d bytes", q.bits)
	}
	first, n := binary.BigEndian.Uint64(h[40:]), uint64(binary.BigEndian.Uint32(h[36:]))
	if err := c.holds(first, 8*n); err != nil {
		return err
	}
	perTable := q.cluster() / q.entry()
	for i := uint64(0); i < n && i*perTable<<q.bits < q.disk; i++ {
		word, err := c.read(first+8*i, 8)
		if err != nil {
			return err
		}
		if at := binary.BigEndian.Uint64(word) & offsetMask; at != 0 {
			if err := q.table(at, i*perTable); err != nil {
				return err
			}
		}
	}
	return nil
}

// table checks a table of the second level. cluster is the disk's cluster that its first entry
// describes.
func (q qcow2) table(at, cluster uint64) error {
	table, err := q.read(at, q.cluster())
	if err != nil {
		return err
	}
	for ; len(table) > 0 && cluster<<q.bits < q.disk; cluster++ {
		if at, length := q.data(table, q.disk-cluster<<q.bits); length > 0 {
			if err := q.holds(at, length); err != nil {
				return err
			}
		}
		table = table[q.entry():]
	}
	return nil
}

// data returns the position of a cluster's data in the file, and its length up to the end of the
// disk; 0 if the cluster has no data there.
func (q qcow2) data(entry []byte, left uint64) (at, length uint64) {
	word := binary.BigEndian.Uint64(entry)
	if word&compressedEntry != 0 {
		shift := 62 - (q.bits - 8)
		at = word & (1<<shift - 1)
		last := at/sector + word&(compressedEntry-1)>>shift // the last sector, which the data need not fill
		return at, max(last*sector, at) + 1 - at
	}
	at = word & offsetMask
	switch {
	case at == 0 || q.features&externalQcow2 != 0:
		return 0, 0
	case q.features&extendedQcow2 != 0:
		parts := uint64(bits.Len32(binary.BigEndian.Uint32(entry[12:]))) // the lowest bit is the first part
		return at, min(parts*q.cluster()/32, left)
	case word&zeroEntry != 0:
		return 0, 0
	}
	return at, min(q.cluster(), left)
}
