package cache

import (
	"hash/crc32"
	"iter"
	"math/bits"
	"sync"

	"github.com/cespare/xxhash/v2"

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

// extent is the blocks that one read or write of the SSD works on.
type extent struct {
	pieces []piece
	sums   []uint32 // of their blocks, in order
}

// job is an extent with a buffer for its data.
type job struct {
	extent
	buffer []byte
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

// runs yields each run of pieces that are neighbors in the file, as its offset there and its part
// of the buffer.
func (e *extent) runs(buffer []byte) iter.Seq2[int64, []byte] {
	return func(yield func(int64, []byte) bool) {
		for rest, data := e.pieces, buffer; len(rest) > 0; {
			at, n := rest[0].fileOffset(), 0
			for len(rest) > 0 && rest[0].fileOffset() == at+int64(n) {
				n, rest = n+rest[0].length(), rest[1:]
			}
			if !yield(at, data[:n]) {
				return
			}
			data = data[n:]
		}
	}
}

// transfer reads or writes all pieces.
func (e *extent) transfer(buffer []byte, do func([]byte, int64) (int, error)) error {
	for at, part := range e.runs(buffer) {
		if _, err := do(part, at); err != nil {
			return err
		}
	}
	return nil
}

// checksum returns the checksum of the i-th block of a buffer. It is no CRC, because the block that
// was in the slot before may have the same one (R23).
func checksum(buffer []byte, i int) uint32 {
	return uint32(xxhash.Sum64(buffer[i*block.Size:][:block.Size]))
}

// verify compares a buffer with the checksums, if there are any.
func (e *extent) verify(buffer []byte) error {
	for i, sum := range e.sums {
		if checksum(buffer, i) != sum {
			return errCorrupt
		}
	}
	return nil
}

// sumsOf returns the checksums of a piece's blocks, as a part of the index; none if blocks have
// none.
func (x *index) sumsOf(p piece) []uint32 {
	if x.sums == nil {
		return nil
	}
	return x.sums[p.place][p.blocks.first():][:p.blocks.count()]
}
