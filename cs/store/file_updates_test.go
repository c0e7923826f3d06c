package store

import (
	"errors"
	"sync/atomic"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

func TestACommandCommitsAllOfItsFilesTogether(t *testing.T) {
	for _, files := range []uint64{20, 200} {
		s, m := memStore(t)
		var commits atomic.Int32
		m.Fails(func(step disktest.Step) error {
			if step.Op == disktest.OpCommit {
				commits.Add(1)
			}
			return nil
		})
		var list []Preparation
		var bumps []Bump
		for file := range files {
			p := preparation(chunk.ID{File: 100 + file})
			p.Epoch, p.Layers, p.Origin = 4, []uint32{1, 3}, "parent"
			list, bumps = append(list, p), append(bumps, Bump{p.ID, 2})
		}
		must(t, errors.Join(s.Prepare(list)...))
		preparing := commits.Swap(0)
		must(t, errors.Join(s.BumpAll(bumps)...))
		if preparing != 2 || commits.Load() != 1 {
			t.Errorf("%d files: %d transactions to prepare and %d to bump, want 2 and 1", files, preparing, commits.Load())
		}
		check := func(s *Store) {
			have := inventory(s)
			for _, p := range list {
				if r := have[p.ID]; r.Version != 2 || r.Epoch != 4 || r.Origin != "parent" || !s.Gone(p.ID.File).Has(2) {
					t.Fatalf("%+v, with the layers%v gone", r, s.Gone(p.ID.File))
				}
			}
		}
		check(s)
		m.Kill()
		_ = s.Close()
		m.Restart(true)
		restarted := opened(t, m, "cs", Options{})
		check(restarted)
		must(t, restarted.Close())
	}
}

func TestEachBumpHasItsOwnResult(t *testing.T) {
	s, m := memStore(t, idA, idB)
	must(t, s.Demote([]chunk.ID{idB}))
	errs := s.BumpAll([]Bump{{idB, 2}, {idA, 3}, {chunk.ID{File: 99}, 2}, {idA, 2}})
	wantErr(t, errs[0], storeapi.ErrStaleReplica)
	wantErr(t, errs[2], storeapi.ErrNoChunk)
	must(t, errors.Join(errs[1], errs[3]))
	m.Kill()
	wantErr(t, s.BumpAll([]Bump{{idA, 4}})[0], storeapi.ErrIO)
	if got := inventory(s)[idA].Version; got != 3 {
		t.Errorf("version %d, want 3", got)
	}
}

func TestARepeatedPreparationCanMakeAMergeDue(t *testing.T) {
	s, _ := memStore(t)
	p, above := preparation(idA), access
	above.Layer = 3
	for due, layer := range []uint32{2, 3} {
		p.Layers = []uint32{layer}
		must(t, errors.Join(s.Prepare([]Preparation{p})...))
		must(t, write(s, idA, above, 0, pattern(1, bs)))
		if ready, _ := s.Unmerged(idA.File); len(ready) != due {
			t.Errorf("with layer %d listed, %d merges are due, want %d", layer, len(ready), due)
		}
	}
}
