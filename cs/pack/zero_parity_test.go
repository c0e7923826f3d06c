package pack

import (
	"errors"
	"slices"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/itest/harness/blockdata"
)

// xorReplica has three blocks for each of three data shards, whose first parity is their XOR. That
// is zero for block 0, and has the CRC of zeros for block 1.
func xorReplica() *replica {
	sealed := func(seed uint64) []byte { return blockdata.Colliding(seed, chunk.BlockSize) }
	return filledReplica(slices.Concat(sealed(1), sealed(2), sealed(3), sealed(1), sealed(4), sealed(5), make([]byte, 2*chunk.BlockSize)))
}

func TestZeroedParityThatKeepsItsChecksumIsNotDecoded(t *testing.T) {
	t.Parallel()
	for _, size := range []int{sectorSize, pageSize} {
		r := xorReplica()
		x, store := mustPack(t, r, Scheme{3, 2}, Uncompressed)
		parity := store.pages[page{3, bodyOffset + pageSize}]
		sum := chunk.BlockSum(testChunk, 0, parity)
		if clear(parity[:size]); !chunk.Verify(testChunk, 0, sum, parity) {
			t.Fatal("the checksum detects the damage")
		}
		wantContent(t, NewReader(x, store.without(0)), r, 1)
		if err := compare(t.Context(), NewReader(x, store.without(0, 4)), r, topLayer, 1, 1); !errors.Is(err, ErrUnreadable) || errors.Is(err, ErrLost) {
			t.Errorf("%d zeros, while the spare shard is down: %v", size, err)
		}
		plan := Plan{Missing: 1}
		err := plan.Prepare(x, topLayer, 1, make([]uint32, 1), make([]byte, chunk.BlockSize))
		for _, q := range plan.Requests {
			err = errors.Join(err, store.ReadShard(t.Context(), q.Shard, q.Offset, q.Dst))
		}
		if err != nil || plan.Finish() == nil {
			t.Errorf("a plan has decoded %d zeros: %v", size, err)
		}
	}
}

func TestTheDigestConfirmsOnlyParityThatWasWrittenAsZeros(t *testing.T) {
	t.Parallel()
	r := xorReplica()
	x, store := mustPack(t, r, Scheme{3, 1}, Uncompressed)
	wantContent(t, NewReader(x, store.without(0)), r, 1)
	clear(store.pages[page{3, bodyOffset + pageSize}])
	if err := compare(t.Context(), NewReader(x, store.without(0)), r, topLayer, 0, 1); err != nil {
		t.Errorf("zeros that were confirmed before: %v", err)
	}
	if err := compare(t.Context(), NewReader(x, store.without(0)), r, topLayer, 1, 1); !errors.Is(err, ErrUnreadable) {
		t.Errorf("zeros that came later: %v", err)
	}
}
