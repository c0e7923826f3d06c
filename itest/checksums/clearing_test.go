package checksums

import (
	"bytes"
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/store"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
	"pstorage/itest/harness/chunkdamage"
)

var access = storeapi.Access{Epoch: 1, Version: 1, Layer: 1}

// crashedWithCorruptBlock returns a store whose process was killed. The first sector of its first
// block is zeroed.
func crashedWithCorruptBlock(t *testing.T) *store.Store {
	fsys := disktest.NewMem(1)
	must(t, store.Create(fsys, "cs"))
	s, err := store.Open(fsys, "cs", store.Options{})
	must(t, err)
	must(t, s.Prepare([]store.Preparation{{ID: id, Blocks: chunk.MinBlocks, Layers: []uint32{1}, Epoch: 1, Version: 1, State: store.InSync}})[0])
	must(t, s.Write(id, access, 0, data, []uint32{chunk.BlockSum(id, 0, data)}, true))
	must(t, s.MarkClean(id.File, 1, []storeapi.ChunkVersion{{Index: id.Index, Version: 1}})) // so no journal restores it
	must(t, s.Write(id, access, chunk.BlockSize, data, []uint32{chunk.BlockSum(id, 1, data)}, true))
	fsys.Restart(false)
	_ = s.Close()
	must(t, chunkdamage.Named("data sector zeroed").Apply(fsys, "cs/chunks/01/0000000000000401-000000/00000007.00000001", 0))
	s, err = store.Open(fsys, "cs", store.Options{})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestClearingPrefersAnUnprovenCopyWithTheSameHash(t *testing.T) {
	corrupt := append(make([]byte, blockdata.SectorSize), data[blockdata.SectorSize:]...)
	for name, c := range map[string]struct {
		copy, want []byte
		err        error
	}{
		"the same data":              {copy: data, want: data},
		"other data with its CRC":    {copy: blockdata.Colliding(2, chunk.BlockSize), want: corrupt},
		"no copy":                    {want: corrupt},
		"a replica does not respond": {copy: []byte{}, err: store.ErrNoAnswer},
	} {
		t.Run(name, func(t *testing.T) {
			s := crashedWithCorruptBlock(t)
			how := store.Clearing{Version: 1, ProvenOnly: true,
				Member: func(_, _ uint32) []byte { return nil }, Behind: func(_, _ uint32) []byte { return c.copy }}
			if err := s.Clear(id, how); !errors.Is(err, store.ErrUnproven) {
				t.Fatalf("Clear returns %v, want %v", err, store.ErrUnproven)
			}
			how.ProvenOnly = false
			if err := s.Clear(id, how); !errors.Is(err, c.err) {
				t.Fatalf("Clear returns %v, want %v", err, c.err)
			}
			if got, err := s.Read(id, access, 0, chunk.BlockSize, make([]uint32, 1), nil); !bytes.Equal(got, c.want) {
				t.Errorf("the block reads as %.8x (%v), want %.8x", got, err, c.want)
			}
		})
	}
}
