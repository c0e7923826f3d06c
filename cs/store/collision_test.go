package store

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"slices"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
	"pstorage/itest/harness/blockdata"
)

var upperAccess = storeapi.Access{Epoch: 1, Version: 1, Layer: 2}

func TestAMergeKeepsNewerBlocksWithEqualChecksums(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, _ := memStore(t, idA)
		want := blockdata.Colliding(1, 32*bs)
		writeLong(t, s, access, 0, want)
		copy(want, blockdata.Colliding(2, 2*bs))
		must(t, write(s, idA, upperAccess, 0, want[:2*bs]))
		must(t, s.MarkGone(idA.File, 1, 2))
		must(t, s.Merge(idA, freely))
		wantBytes(t, s, idA, upperAccess, 0, want)
	})
}

func TestAMergeKeepsConcurrentWritesWithEqualChecksums(t *testing.T) {
	bothWays(t, func(t *testing.T) {
		s, _ := memStore(t, idA)
		want := blockdata.Colliding(1, testBlocks*bs)
		writeLong(t, s, access, 0, want)
		n := copy(want, blockdata.Colliding(2, (mergeLast+mergeStep)*bs))
		writeLong(t, s, upperAccess, 0, want[:n])
		must(t, s.MarkGone(idA.File, 1, 2))
		var steps uint64
		must(t, s.Merge(idA, func(int) error {
			steps++
			copy(want, blockdata.Colliding(2+steps, bs))
			return write(s, idA, upperAccess, 0, want[:bs])
		}))
		if steps < 2 {
			t.Fatalf("the merge took %d steps, want a write after the first", steps)
		}
		wantBytes(t, s, idA, upperAccess, 0, want)
	})
}

func TestCodesAreConclusiveUnlessAWriteKeptAChecksum(t *testing.T) {
	s, m := memStore(t, idA)
	expect := func(want bool, after string) {
		t.Helper()
		if got := s.Conclusive(idA, 0, bs); got != want {
			t.Errorf("after %s: conclusive %v, want %v", after, got, want)
		}
	}
	clean := func() { must(t, s.MarkClean(idA.File, 1, []storeapi.ChunkVersion{{Version: 1}})) }
	must(t, write(s, idA, access, 0, zeros[:]))
	must(t, write(s, idA, access, 0, blockdata.Colliding(1, bs)))
	expect(true, "writes that changed the checksum")
	must(t, write(s, idA, access, 0, blockdata.Colliding(2, bs)))
	expect(false, "a colliding overwrite")
	clean()
	expect(true, "the chunk became clean")
	must(t, write(s, idA, upperAccess, 0, blockdata.Colliding(3, bs)))
	expect(false, "a write that collides with the layer below")
	must(t, s.Close())
	s = opened(t, m, "cs", Options{})
	defer s.Close()
	expect(false, "a restart")
}

func TestARepairKeepsAConcurrentWriteWithAnEqualChecksum(t *testing.T) {
	s, m := memStore(t, idA)
	older, newer := blockdata.Colliding(1, bs), blockdata.Colliding(2, bs)
	must(t, write(s, idA, access, 0, older))
	flip(t, m, s.layerName(idA, 1), dataAt(0))
	_, err := s.Verify(idA, atOnce, &Mending{Member: func(_, _ uint32) Answer {
		must(t, write(s, idA, access, 0, newer))
		return copyOf(older)
	}})
	must(t, err)
	wantBytes(t, s, idA, access, 0, newer)
}

func formerMembers(blocks ...[]byte) (all []Other) {
	for _, data := range blocks {
		all = append(all, always(copyOf(data)))
	}
	return all
}

func TestARepairTriesTheBlockOfEachFormerMember(t *testing.T) {
	s, m := memStore(t, idA)
	stale, current := blockdata.Colliding(1, bs), blockdata.Colliding(2, bs)
	must(t, write(s, idA, access, 0, current))
	flip(t, m, s.layerName(idA, 1), dataAt(0))
	_, err := s.Verify(idA, atOnce, &Mending{Member: nobody, Lose: true, Version: 1, Former: formerMembers(stale, current)})
	must(t, err)
	wantBytes(t, s, idA, access, 0, current)
}

func TestAStaleReplicasBlockIsSavedButNotServedForItsChecksum(t *testing.T) {
	s, m := memStore(t, idA)
	stale := blockdata.Colliding(1, bs)
	must(t, write(s, idA, access, 3*bs, blockdata.Colliding(2, bs)))
	flip(t, m, s.layerName(idA, 1), dataAt(3))
	_, err := s.Verify(idA, atOnce, &Mending{Member: nobody, Lose: true, Version: 1, Former: formerMembers(stale)})
	must(t, err)
	if code := codeOf(t, s, 3); code != chunk.Lost {
		t.Errorf("code %#x, want the block to be lost", code)
	}
	wantUnconfirmed(t, m, 3, stale)
}

// wantUnconfirmed checks that exactly this version of one block of idA was saved.
func wantUnconfirmed(t *testing.T, m *disktest.Mem, block int, want []byte) {
	t.Helper()
	name := fmt.Sprintf("7.1.%d.%.4x", block*bs, sha256.Sum256(want))
	if names, err := m.List("cs/unconfirmed"); len(names) != 1 || names[0] != name {
		t.Fatalf("saved files %q (%v), want %s", names, err, name)
	}
	f, err := m.Open("cs/unconfirmed/" + name)
	must(t, err)
	saved := make([]byte, bs)
	if _, err := f.ReadAt(saved, 0); err != nil || !bytes.Equal(saved, want) {
		t.Errorf("the saved file lacks the stale replica's block: %v", err)
	}
}

func TestOnlyCollidingBlocksAreSavedBeforeAPull(t *testing.T) {
	s, m := memStore(t, idA)
	ours := blockdata.Colliding(1, 4*bs)
	must(t, write(s, idA, access, bs, ours[bs:]))
	must(t, s.Prepare([]Preparation{rebuilt(idA, 2, 1)})[0])
	theirs := slices.Concat(ours[:2*bs], pattern(2, bs), blockdata.Colliding(3, bs))
	_, err := s.SaveCollisions(idA, storeapi.Access{Version: 2, Layer: 1, Peer: true}, 0, sumsOf(idA, 0, theirs), theirs)
	must(t, err)
	wantUnconfirmed(t, m, 3, ours[3*bs:])
}

func TestABlockThatAFailedSyncRevertedIsNotServed(t *testing.T) {
	older, newer := blockdata.Colliding(1, bs), blockdata.Colliding(2, bs)
	for name, writes := range map[string][][]byte{"same checksum": {newer}, "checksum changes back": {zeros[:], newer}} {
		t.Run(name, func(t *testing.T) {
			s, m := memStore(t, idA)
			must(t, write(s, idA, access, 0, older))
			must(t, s.Flush(idA.File, 1))
			for _, data := range writes {
				must(t, write(s, idA, access, 0, data))
			}
			failing(m, disktest.OpSync, "00000000.", disk.ErrIO)
			wantErr(t, s.Flush(idA.File, 1), storeapi.ErrIO)
			m.Fails(nil)
			l := s.lookup(idA).top()
			_, err := l.f.WriteAt(older, l.offset(0)) // the kernel evicts the page, and reads it again
			must(t, err)
			_, err = repaired(s)
			must(t, err)
			_, err = readAll(s, idA, access, 0, bs)
			wantErr(t, err, storeapi.ErrCorrupt{Block: 0})
		})
	}
}

func TestAHoleDoesNotPassForDataWithTheChecksumOfZeros(t *testing.T) {
	older, newer := blockdata.Colliding(1, bs), blockdata.Colliding(2, bs)
	blockdata.SealAsZeros(newer)
	for seed := range uint64(40) {
		m := crashDisk(seed)
		created(t, m, "cs")
		s := opened(t, m, "cs", Options{})
		prepared(t, s, idA)
		must(t, write(s, idA, access, 0, older))
		must(t, s.Flush(idA.File, 1))
		must(t, write(s, idA, upperAccess, 0, newer))
		s = cut(t, m, s, 1)
		got, err := readAll(s, idA, upperAccess, 0, bs)
		must(t, err)
		if !bytes.Equal(got, older) && !bytes.Equal(got, newer) {
			t.Fatalf("seed %d: the block begins with %x, want the old or the new data", seed, got[:8])
		}
	}
}

func TestAnOldBlockDoesNotPassForWhatATornRecordWrote(t *testing.T) {
	s, m := internalStore(t, idA)
	old, flushed, torn := blockdata.Colliding(1, bs), blockdata.Colliding(2, bs), blockdata.Colliding(3, bs)
	must(t, write(s, idA, access, 0, flushed))
	must(t, s.Flush(idA.File, 1))
	record, l := s.journal.Head().Off, s.lookup(idA).top()
	must(t, write(s, idA, access, 0, torn))
	_, err := l.f.WriteAt(old, l.offset(0)) // neither write has reached the chunk file's disk blocks
	must(t, err)
	m.Restart(false)
	flip(t, m, internalFile, 2*bs+int64(record)+1000) // behind the two headers, in the record's data
	s = opened(t, m, "cs", internalOptions)
	defer s.Close()
	must(t, s.ClearUnverified(idA, 1, 0, false, nobody))
	wantBytes(t, s, idA, access, 0, flushed)
}

// identity is what a rebuild compares of a block.
type identity struct {
	code   uint32
	digest chunk.Digest
}

// identify reads the identities of a layer's first blocks with the calls that a rebuild makes.
func identify(s *Store, a storeapi.Access, into []identity) error {
	codes, digests := make([]uint32, len(into)), make([]chunk.Digest, len(into))
	if err := s.Table(idA, a, 0, uint32(len(into))*bs, codes, true); err != nil {
		return err
	}
	err := s.Digests(idA, a, 0, uint32(len(into))*bs, codes, digests, true)
	for i := range into {
		into[i] = identity{codes[i], digests[i]}
	}
	return err
}

func TestSumsDoNotDependOnTheLayerThatHasABlock(t *testing.T) {
	topSum := func(copiedUp bool) string {
		s, m := memStore(t, idA)
		must(t, write(s, idA, access, 0, pattern(1, bs)))
		must(t, write(s, idA, upperAccess, bs, pattern(2, bs)))
		if copiedUp { // as a takeover may do
			must(t, write(s, idA, upperAccess, 0, pattern(1, bs)))
		}
		must(t, s.Close())
		sums, err := Sums(m, "cs")
		must(t, err)
		return sums[1].Sum
	}
	if a, b := topSum(false), topSum(true); a != b {
		t.Errorf("sums %s and %s, want equal ones", a, b)
	}
}
