package blockdata

import (
	"bytes"
	"testing"

	"pstorage/cs/chunk"
)

func sum(block []byte) uint32 { return chunk.BlockCRC(chunk.ID{File: 3, Index: 5}, 7, block) }

func TestCollidingBlocksDifferButShareAChecksum(t *testing.T) {
	a, b := Colliding(1, BlockSize), Colliding(2, BlockSize)
	torn := append(bytes.Clone(a[:SectorSize]), b[SectorSize:]...)
	for name, other := range map[string][]byte{"another seed": b, "torn": torn} {
		if bytes.Equal(a, other) || sum(a) != sum(other) {
			t.Errorf("%s: equal bytes %v, checksum %#x; want other bytes with %#x", name, bytes.Equal(a, other), sum(other), sum(a))
		}
	}
}

func TestRewritingABlockProducesEveryKindOfChange(t *testing.T) {
	zeros, last := make([]byte, BlockSize), Mixed(0, BlockSize)
	seen, kinds := map[string]bool{}, map[string]int{}
	for seed := range uint64(200) {
		block := Mixed(seed+1, BlockSize)
		switch {
		case bytes.Equal(block, zeros):
			kinds["zeros"]++
		case bytes.Equal(block, last):
		case seen[string(block)]:
			kinds["earlier value"]++
		case sum(block) == sum(zeros):
			kinds["collision with zeros"]++
		case sum(block) == sum(last):
			kinds["collision"]++
		default:
			kinds["new checksum"]++
		}
		seen[string(block)], last = true, block
	}
	if len(kinds) != 5 {
		t.Errorf("kinds of change: %v, want five", kinds)
	}
}
