package chunk

import (
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"testing"
)

// power is x^n modulo the polynomial, its bits in reverse order as the high half of eight bytes.
func power(n int) uint64 {
	r := uint32(1) << 31 // x^0
	for range n {
		r = r>>1 ^ crc32.Castagnoli*(r&1)
	}
	return uint64(r) << 32
}

// TestPowersOfFolds computes the constants.
func TestPowersOfFolds(t *testing.T) {
	for n, want := range map[int][2]uint64{2048: ahead2048, 1024: ahead1024, 512: ahead512, 256: ahead256, 128: ahead128} {
		if got := [2]uint64{power(n + 63), power(n - 1)}; got != want {
			t.Errorf("%d bits ahead: %#x, computed %#x", n, want, got)
		}
	}
	for part, past := range map[int][4]uint64{640: pastLanes, 512: pastHalf} {
		for i, want := range past {
			if got := power((4-i)*part*8-33) >> 32; got != want {
				t.Errorf("%d parts of %d bytes ahead: %#x, computed %#x", 4-i, part, want, got)
			}
		}
	}
}

// mixes has the functions that sum a block by two kinds of instructions at once.
var mixes = []struct {
	name string
	can  bool
	sum  func(file, place uint64, data *[BlockSize]byte) uint32
}{{"mixed", canMix, mixSum}, {"mixed, 32 bytes", canMix32, mixSum32}}

func TestMixedSumsAreTheSame(t *testing.T) {
	for _, m := range mixes {
		t.Run(m.name, func(t *testing.T) {
			if !m.can {
				t.Log("this processor does not mix so: nothing to compare")
				return
			}
			testMixedSums(t, m.sum)
		})
	}
}

func testMixedSums(t *testing.T, sum func(file, place uint64, data *[BlockSize]byte) uint32) {
	r := rand.New(rand.NewPCG(1, 2))
	var data [BlockSize]byte
	for range 4000 {
		id, block := ID{File: r.Uint64(), Index: r.Uint32()}, r.Uint32()
		if r.IntN(4) == 0 {
			data = [BlockSize]byte{}
		}
		for range 1 << r.IntN(12) {
			data[r.IntN(BlockSize)] = byte(r.Uint32())
		}
		want := crc32.Update(seed(id, block), castagnoli, data[:])
		if got := sum(id.File, uint64(id.Index)|uint64(block)<<32, &data); got != want {
			t.Fatalf("block %d of %v: %#x, want %#x", block, id, got, want)
		}
	}
}

func TestFoldedSumsAreTheSame(t *testing.T) {
	if !canFold {
		t.Log("this processor does not fold: nothing to compare")
		return
	}
	r := rand.New(rand.NewPCG(1, 2))
	p := make([]byte, 3*BlockSize)
	for i := range p {
		p[i] = byte(r.Uint32())
	}
	for n := foldUnit; n <= BlockSize; n += foldUnit {
		for range 50 {
			id, block := ID{File: r.Uint64(), Index: r.Uint32()}, r.Uint32()
			data := p[r.IntN(len(p)-n):][:n]
			if r.IntN(4) == 0 {
				data = make([]byte, n)
				data[r.IntN(n)] = 1 << r.IntN(8)
			}
			want := crc32.Update(seed(id, block), castagnoli, data)
			if got := foldSum(id.File, uint64(id.Index)|uint64(block)<<32, data); got != want {
				t.Fatalf("%d bytes of block %d of %v: %#x, want %#x", n, block, id, got, want)
			}
		}
	}
}

func BenchmarkBlockSum(b *testing.B) {
	data := slices.Repeat([]byte{1}, 8<<20) // memory that was never written would be one page
	bench := func(name string, size int, sum func(data []byte)) {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(BlockSize)
			for at := 0; b.Loop(); at = (at + BlockSize) % size {
				sum(data[at : at+BlockSize])
			}
		})
	}
	bench("hash", BlockSize, func(data []byte) { BlockSum(ID{1, 2}, 3, data) })
	this := func(data []byte) { BlockCRC(ID{1, 2}, 3, data) }
	bench("this processor", BlockSize, this)
	bench("out of a far cache", len(data), this)
	for _, m := range mixes {
		if m.can {
			bench(m.name, BlockSize, func(data []byte) { m.sum(1, 2, (*[BlockSize]byte)(data)) })
		}
	}
	bench("crc32", BlockSize, func(data []byte) { sumWith(seed(ID{1, 2}, 3), data) })
}
