package chunk

import (
	"bytes"
	"testing"

	"pstorage/itest/harness/blockdata"
)

func TestChecksumsAreStable(t *testing.T) {
	id, data := ID{File: 1025, Index: 7}, bytes.Repeat([]byte("pstorage"), BlockSize/8)
	got := [...]uint32{BlockSum(id, 2, data), BlockSum(id, 2, data[:512]), BlockCRC(id, 2, data)}
	if want := [...]uint32{0xf758f46b, 0xe8085215, 0x7f25cec7}; got != want {
		t.Errorf("got %#x, want %#x", got, want)
	}
}

func TestAHashDetectsDamageThatKeepsTheCRC(t *testing.T) {
	id, data := ID{File: 5, Index: 6}, blockdata.Colliding(0, BlockSize)
	sum, crc := BlockSum(id, 7, data), BlockCRC(id, 7, data)
	if !Verify(id, 7, sum, data) || !Verify(id, 7, crc, data) || ToCRC(id, 7, sum, data) != crc {
		t.Fatal("the intact block does not have both checksums")
	}
	for seed := range uint64(1000) {
		damaged := bytes.Clone(data)
		copy(damaged[seed%8*blockdata.SectorSize:], blockdata.Colliding(seed+1, blockdata.SectorSize))
		if BlockCRC(id, 7, damaged) != crc {
			t.Fatalf("seed %d: the damage changes the CRC", seed)
		}
		if Verify(id, 7, sum, damaged) || ToCRC(id, 7, sum, damaged) == crc {
			t.Fatalf("seed %d: the damage passes", seed)
		}
	}
}
