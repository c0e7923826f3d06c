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

// firstFile is the file of the first layer of id.
const firstFile = "cs/chunks/01/0000000000000401-000000/00000007.00000001"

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
	must(t, chunkdamage.Named("data sector zeroed").Apply(fsys, firstFile, 0))
	s, err = store.Open(fsys, "cs", store.Options{})
	must(t, err)
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestClearingTakesOnlyConfirmedCopiesFromMembersThatAreBehind(t *testing.T) {
	var (
		corrupt = append(make([]byte, blockdata.SectorSize), data[blockdata.SectorSize:]...)
		older   = store.Answer{Kind: store.Copy, Data: blockdata.Colliding(2, chunk.BlockSize)}
		current = store.Answer{Kind: store.Copy, Data: data}
		silent  = store.Answer{Kind: store.Silent}
	)
	for name, c := range map[string]struct {
		flushed uint32
		copies  []store.Answer
		first   error  // of the pass that accepts no guess
		want    []byte // after the pass that does; nil: the read fails
	}{
		"unflushed, the same data": {0, []store.Answer{older, silent, current}, store.ErrUnproven, data},
		"unflushed, other data":    {0, []store.Answer{older}, store.ErrUnproven, corrupt},
		"unflushed, no response":   {0, []store.Answer{silent}, store.ErrNoAnswer, nil},
		"flushed, the same data":   {1, []store.Answer{older, silent, current}, nil, data},
		"flushed, other data":      {1, []store.Answer{older}, nil, nil},
		"flushed, no response":     {1, []store.Answer{older, silent}, store.ErrNoAnswer, nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := crashedWithCorruptBlock(t)
			how := store.Clearing{Version: 1, Flushed: c.flushed, Unflushed: c.flushed + 1, ProvenOnly: true, Member: answer(store.Answer{})}
			for _, block := range c.copies {
				how.Behind = append(how.Behind, answer(block))
			}
			if err := s.Clear(id, how); !errors.Is(err, c.first) {
				t.Fatalf("Clear returns %v, want %v", err, c.first)
			} else if errors.Is(err, store.ErrUnproven) {
				how.ProvenOnly = false
				must(t, s.Clear(id, how))
			}
			codes := make([]uint32, 1)
			got, err := s.Read(id, access, 0, chunk.BlockSize, codes, nil)
			if err != nil || !chunk.Verify(id, 0, codes[0], got) {
				got = nil
			}
			if !bytes.Equal(got, c.want) {
				t.Errorf("the block reads as %.8x (%v), want %.8x", got, err, c.want)
			}
		})
	}
}

func answer(a store.Answer) store.Other { return func(_, _ uint32) store.Answer { return a } }

// R6trial: no absent member is needed if the copy of a present one matches the checksum.
func TestATrialAcceptsALikelyCopyWithoutTakingIt(t *testing.T) {
	s := crashedWithCorruptBlock(t)
	how := store.Clearing{Version: 1, Unflushed: 1, ProvenOnly: true, Trial: true, Member: answer(store.Answer{})}
	if err := s.Clear(id, how); !errors.Is(err, store.ErrUnproven) {
		t.Errorf("without a copy: %v", err)
	}
	how.Behind = []store.Other{answer(store.Answer{Kind: store.Copy, Data: data})}
	must(t, s.Clear(id, how))
	if how.Trial = false; !errors.Is(s.Clear(id, how), store.ErrUnproven) {
		t.Error("the copy was taken without a warning")
	}
}
