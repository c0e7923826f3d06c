package wire

import (
	"slices"
	"testing"

	"pstorage/cs/chunk"
)

func TestAnOlderClientReadsCRCs(t *testing.T) {
	f, data := newFixture(t, nil), random(1, MaxData)
	current := f.dial(Hello{Client: [16]byte{1}})
	written := must(t, current, writeCall(chunk.BlockSize, data)).Sums
	old := f.dial(Hello{Client: [16]byte{2}, CRCOnly: true})
	for _, blocks := range []uint32{3, MaxData / chunk.BlockSize} { // a gathered read, and a job
		want := []uint32{chunk.Absent}
		for block := uint32(1); block < blocks; block++ {
			want = append(want, chunk.BlockCRC(testChunk, block, data[(block-1)*chunk.BlockSize:][:chunk.BlockSize]))
		}
		if got := must(t, old, newCall(OpRead, 0, blocks*chunk.BlockSize)).Codes; !slices.Equal(got, want) {
			t.Errorf("the older client gets %x, want %x", got, want)
		}
		if got := must(t, current, newCall(OpRead, 0, blocks*chunk.BlockSize)).Codes; !slices.Equal(got[1:], written[:blocks-1]) {
			t.Errorf("the current client gets %x, want the hashes", got)
		}
	}
}

func TestAnOlderServerReceivesCRCs(t *testing.T) {
	c := newFixture(t, nil).dial(Hello{})
	if c.crcOnly {
		t.Fatal("the server does not announce that it knows hashes")
	}
	c.crcOnly = true
	const head = 512
	data := random(1, head+chunk.BlockSize+1024)
	whole := data[head:][:chunk.BlockSize]
	atomic := newCall(OpAtomic, 4*chunk.BlockSize, 2*chunk.BlockSize)
	atomic.Sums, atomic.Data = []uint32{chunk.Zeros, chunk.BlockSum(testChunk, 5, whole)}, whole
	must(t, c, writeCall(chunk.BlockSize-head, data))
	must(t, c, atomic)
	codes := must(t, c, newCall(OpTable, 0, 6*chunk.BlockSize)).Codes
	for _, block := range []uint32{1, 5} {
		if want := chunk.BlockCRC(testChunk, block, whole); codes[block] != want {
			t.Errorf("block %d has the code %#x, want the CRC %#x", block, codes[block], want)
		}
	}
	if atomic.Sums[1] != chunk.BlockSum(testChunk, 5, whole) {
		t.Error("the checksums have changed for the other replicas too")
	}
}
