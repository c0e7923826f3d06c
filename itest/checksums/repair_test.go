package checksums

import (
	"bytes"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/chunkdamage"
)

// A former member may have missed writes, so only the hash shows that its block is current.
func TestAFormerMemberRepairsABlockIfItsCopyHasTheHash(t *testing.T) {
	for name, c := range map[string]struct {
		copy     []byte
		repaired bool
	}{
		"the current version":                {data, true},
		"an older version with the same CRC": {blockdata.Colliding(2, chunk.BlockSize), false},
	} {
		t.Run(name, func(t *testing.T) {
			fsys := disktest.NewMem(1)
			must(t, store.Create(fsys, "cs"))
			s, err := store.Open(fsys, "cs", store.Options{})
			must(t, err)
			defer s.Close()
			must(t, s.Prepare([]store.Preparation{{ID: id, Blocks: chunk.MinBlocks, Layers: []uint32{1}, Epoch: 1, Version: 1, State: store.InSync}})[0])
			must(t, s.Write(id, access, 0, data, []uint32{chunk.BlockSum(id, 0, data)}, true))
			must(t, chunkdamage.Named("data page zeroed").Apply(fsys, firstFile, 0))

			former := answer(store.Answer{Kind: store.Copy, Data: c.copy})
			how := &store.Mending{Member: answer(store.Answer{}), Former: []store.Other{former}, Lose: true, Version: 1}
			_, err = s.Verify(id, func(int) error { return nil }, how)
			must(t, err)
			codes := make([]uint32, 1)
			got, err := s.Read(id, access, 0, chunk.BlockSize, codes, nil)
			must(t, err)
			if c.repaired && !bytes.Equal(got, data) || !c.repaired && codes[0] != chunk.Lost {
				t.Errorf("the block has the code %#x and the data %.8x", codes[0], got)
			}
		})
	}
}
