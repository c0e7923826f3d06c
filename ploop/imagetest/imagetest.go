// Package imagetest has what tests of ploop images share: files on a disk in memory that crashes
// and loses what was not synced, and a model of a disk that knows what a crash may leave.
package imagetest

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/cs/disk"
	"pstorage/itest/harness/blockdata"
)

// File is a file of package disk as images use it.
type File struct{ disk.File }

// Zero implements image.File. On a disk in memory, holes always work.
func (f File) Zero(offset, length int64) error { return f.Punch(offset, length) }

// Failer is the part of testing.T that Disk needs.
type Failer interface {
	Helper()
	Fatalf(string, ...any)
}

// Disk is a model of a disk. Each write stamps its sectors with a number of its own.
type Disk struct {
	// Now is the number that each sector has.
	Now []uint32
	// before has the other numbers that a sector may have after a crash: that of the last flush, and
	// of each write since.
	before map[int64][]uint32
	last   uint32
}

// New returns the model of an empty disk.
func New(size int64) *Disk {
	return &Disk{Now: make([]uint32, size/block.SectorSize), before: map[int64][]uint32{}}
}

// Clone returns a copy, which gives out other numbers.
func (m *Disk) Clone() *Disk {
	return &Disk{Now: append([]uint32(nil), m.Now...), before: map[int64][]uint32{}, last: m.last + 1<<24}
}

// Resize changes the size. What is added reads as zeros.
func (m *Disk) Resize(size int64) {
	n := size / block.SectorSize
	m.Now = append(m.Now, make([]uint32, max(0, n-int64(len(m.Now))))...)[:n]
}

// Change does a random write, discard or zeroing of whole sectors. It reports whether the device
// has done it. If not, the sectors may have changed or not.
func (m *Disk) Change(rnd *rand.Rand, d block.Device, limit int64) error {
	from := rnd.Int64N(int64(len(m.Now)))
	n := 1 + rnd.Int64N(min(limit, int64(len(m.Now))-from))
	r := blocktest.Zero(block.Discard, from*block.SectorSize, n*block.SectorSize)
	stamp := uint32(0)
	switch rnd.IntN(6) {
	case 0:
	case 1:
		r.Op = block.WriteZeroes
		r.Flags = []block.Flags{0, block.NoUnmap}[rnd.IntN(2)]
	default:
		m.last++
		stamp = m.last
		r = blocktest.Write(from*block.SectorSize, stamped(stamp, n))
	}
	for at := from; at < from+n; at++ {
		m.before[at] = append(m.before[at], m.Now[at])
		m.Now[at] = stamp
	}
	blocktest.Do(d, r)
	return r.Err
}

// stamped returns sectors that repeat a stamp. Their checksum is the same for every stamp but 0.
func stamped(stamp uint32, sectors int64) []byte {
	data := bytes.Repeat(binary.LittleEndian.AppendUint32(nil, stamp), int(sectors*block.SectorSize/4))
	if stamp != 0 {
		blockdata.Collide(data)
	}
	return data
}

// Flushed says that all changes are durable.
func (m *Disk) Flushed() { clear(m.before) }

// Compare reads the whole device, which must equal the model.
func (m *Disk) Compare(t Failer, d block.Device) {
	t.Helper()
	m.compare(t, d, false)
}

// Recover reads the whole device after a crash. Each sector must be as at the last flush, or as
// after a later write, or torn between these if a process was killed in the middle of one. The
// model then goes on from there.
func (m *Disk) Recover(t Failer, d block.Device) {
	t.Helper()
	for _, at := range m.compare(t, d, true) { // give torn sectors a number again
		m.last++
		m.Now[at] = m.last
		blocktest.Do(d, blocktest.Write(at*block.SectorSize, stamped(m.last, 1)))
	}
	r := &block.Request{Op: block.Flush}
	if blocktest.Do(d, r); r.Err != nil {
		t.Fatalf("flush after a crash: %v", r.Err)
	}
	m.Flushed()
}

func (m *Disk) compare(t Failer, d block.Device, crashed bool) (torn []int64) {
	t.Helper()
	if d.Size() != int64(len(m.Now))*block.SectorSize {
		t.Fatalf("the disk has %d bytes, not %d", d.Size(), len(m.Now)*block.SectorSize)
	}
	const step = 1 << 20 / block.SectorSize
	for from := int64(0); from < int64(len(m.Now)); from += step {
		n := min(step, int64(len(m.Now))-from)
		r := blocktest.Read(from*block.SectorSize, n*block.SectorSize)
		if blocktest.Do(d, r); r.Err != nil {
			t.Fatalf("read at sector %d: %v", from, r.Err)
		}
		for i := range n {
			if !m.sector(t, from+i, r.Data[i*block.SectorSize:][:block.SectorSize], crashed) {
				torn = append(torn, from+i)
			}
		}
	}
	return torn
}

// sector checks a sector. It returns false if that is torn.
func (m *Disk) sector(t Failer, at int64, data []byte, crashed bool) bool {
	stamps := []uint32{m.Now[at]}
	if crashed {
		stamps = append(stamps, m.before[at]...)
	}
	var versions [][]byte
	for _, stamp := range stamps {
		version := stamped(stamp, 1)
		if bytes.Equal(data, version) {
			m.Now[at] = stamp
			return true
		}
		versions = append(versions, version)
	}
	for i := 0; i < len(data); i += 4 {
		word := data[i : i+4]
		if !slices.ContainsFunc(versions, func(v []byte) bool { return bytes.HasPrefix(v[i:], word) }) {
			t.Fatalf("sector %d has %d at byte %d; want one of the writes %d", at, binary.LittleEndian.Uint32(word), i, stamps)
		}
	}
	return false
}
