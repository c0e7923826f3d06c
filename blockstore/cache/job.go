package cache

import (
	"hash/crc32"
	"iter"
	"math/bits"
	"sync"

	"pstorage/blockstore/block"
	"pstorage/cs/disk"
)

// maxTransfer is the most bytes of whole blocks that one read may touch. The cache passes by longer
// ones.
const maxTransfer = 1 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// piece is a run of blocks in one slot.
type piece struct {
	place  uint32
	blocks blocks
}

// fileOffset returns where the piece begins in the file.
func (p piece) fileOffset() int64 {
	return slotsAt + int64(p.place)*SlotSize + int64(p.blocks.first())*block.Size
}

func (p piece) length() int { return p.blocks.count() * block.Size }

// job is what one read or write of the SSD works on.
type job struct {
	pieces []piece
	sums   []uint32 // of their blocks, in order
	buffer []byte   // their data, in order
}

// jobPools has jobs by the binary logarithm of their buffers' capacity.
var jobPools [bits.UintSize]sync.Pool

// newJob returns a job without pieces, whose buffer has the given length.
func newJob(length int) *job {
	class := bits.Len(uint(length - 1))
	j, _ := jobPools[class].Get().(*job)
	if j == nil {
		j = &job{buffer: disk.Buffer(1 << class)}
	}
	j.pieces, j.sums, j.buffer = j.pieces[:0], j.sums[:0], j.buffer[:length]
	return j
}

func (j *job) release() { jobPools[bits.Len(uint(cap(j.buffer)-1))].Put(j) }

// transfer reads or writes all pieces, with one call for those that are neighbours in the file.
func (j *job) transfer(do func([]byte, int64) (int, error)) error {
	for rest, data := j.pieces, j.buffer; len(rest) > 0; {
		at, n := rest[0].fileOffset(), 0
		for len(rest) > 0 && rest[0].fileOffset() == at+int64(n) {
			n, rest = n+rest[0].length(), rest[1:]
		}
		if _, err := do(data[:n], at); err != nil {
			return err
		}
		data = data[n:]
	}
	return nil
}

// checksums yields the checksum of each block of the buffer.
func (j *job) checksums() iter.Seq2[int, uint32] {
	return func(yield func(int, uint32) bool) {
		for i := range len(j.buffer) / block.Size {
			if !yield(i, crc32.Checksum(j.buffer[i*block.Size:][:block.Size], castagnoli)) {
				return
			}
		}
	}
}

// sumsOf returns the checksums of a piece's blocks, as a part of the index; none if blocks have
// none.
func (x *index) sumsOf(p piece) []uint32 {
	if x.sums == nil {
		return nil
	}
	return x.sums[p.place][p.blocks.first():][:p.blocks.count()]
}
