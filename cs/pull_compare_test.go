package cs

import (
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/itest/harness/blockdata"
)

func TestAPullMovesExactlyTheChangedBlocksAmongEqualChecksums(t *testing.T) {
	p := newPair(t)
	write := func(conn *wire.Conn, block uint32, seed uint64) {
		call := writeCall(testChunk, 1, block, 0)
		call.Data = blockdata.Colliding(seed, chunk.BlockSize)
		call.Sums = []uint32{chunk.BlockSum(testChunk, block, call.Data)}
		wantStatus(t, do(conn, call), wire.OK)
	}
	p.fromF.must(prepareCommand(testChunk, 1, false, 1, 2))
	p.toF.must(prepareCommand(testChunk, 1, false, 1, 2))
	for block := range uint32(300) {
		write(p.fromC, block, 1)
		write(p.toC, block, 1)
	}
	for _, block := range []uint32{0, runBlocks, 299} {
		write(p.fromC, block, 2)
	}
	p.toF.must(prepareCommand(testChunk, 2, true, 1, 2))
	p.fromF.must(bumpCommand(at(testChunk, 2)))
	if r := p.toF.must(pullCommand(testChunk, 2, p.from, 1, 2)); r.MovedBytes != 3*chunk.BlockSize {
		t.Errorf("moved %d bytes, want 3 blocks", r.MovedBytes)
	}
	p.same(t, 2)
}
