package store

import (
	"errors"
	"sync"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// onlyReserve returns a store with data in 60 blocks, whose disk has so many free blocks. All of
// them belong to the reserve, most of which another program has taken.
func onlyReserve(t *testing.T, blocks int64) (*Store, *disktest.Mem) {
	t.Helper()
	m := disktest.NewMem(1)
	created(t, m, "cs")
	s := opened(t, m, "cs", Options{Reserve: 0.99})
	t.Cleanup(func() { _ = s.Close() })
	prepared(t, s, idA)
	writeLong(t, s, access, 0, pattern(1, 60*bs))
	limited(t, m, s, blocks)
	s.Space() // as for a heartbeat
	return s, m
}

func freeBlocks(t *testing.T, m *disktest.Mem) int64 {
	t.Helper()
	_, free, err := m.Space("cs")
	must(t, err)
	return int64(free / bs)
}

func TestDiscardsMayUseTheReserve(t *testing.T) {
	s, _ := onlyReserve(t, 40)
	top, want := access, pattern(1, 60*bs)
	top.Layer = 2
	wantErr(t, write(s, idA, top, 0, pattern(2, bs)), storeapi.ErrNoSpace)
	must(t, s.Zero(idA, top, 512, 9*bs, false))
	clear(want[512:][:9*bs])
	clear(want[20*bs:][:512])
	top.Discard = true
	must(t, write(s, idA, top, 20*bs, want[20*bs:][:bs]))
	must(t, write(s, idA, top, 30*bs+512, want[30*bs+512:][:bs]))
	wantBytes(t, s, idA, top, 0, want)

	p := preparation(idB)
	wantErr(t, errors.Join(s.Prepare([]Preparation{p})...), storeapi.ErrNoSpace)
	p.ForDiscard = true
	must(t, errors.Join(s.Prepare([]Preparation{p})...))
	must(t, s.Zero(idB, access, 0, testBlocks*bs, false))
}

func TestDiscardsLeaveMostOfTheReserve(t *testing.T) {
	const reserve = 40
	for name, discard := range map[string]func(s *Store, i uint32) error{
		"parts of blocks": func(s *Store, i uint32) error {
			top := access
			top.Layer = 2
			return s.Zero(idA, top, i*bs, 512, false)
		},
		"new layers": func(s *Store, i uint32) error {
			top := access
			top.Layer = 2 + i
			return s.Zero(idA, top, 0, bs, false)
		},
		"new replicas": func(s *Store, i uint32) error {
			p := preparation(chunk.ID{File: 99, Index: i})
			p.ForDiscard = true
			return errors.Join(s.Prepare([]Preparation{p})...)
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, m := onlyReserve(t, reserve)
			var err error
			for i := uint32(0); i < reserve && err == nil; i++ {
				err = discard(s, i)
			}
			wantErr(t, err, storeapi.ErrNoSpace)
			if free := freeBlocks(t, m); free < reserve*3/4 || free > reserve*7/8 {
				t.Errorf("%d of %d blocks are left", free, reserve)
			}
			must(t, s.space.take(reserve/4*bs, forUpkeep))
		})
	}
}

// Otherwise a discard that only one replica has applied would cost the chunk its other replicas.
func TestReconcilingCompletesADiscardBeyondItsShare(t *testing.T) {
	s, _ := onlyReserve(t, 40)
	top := access
	top.Layer = 2
	for range 40 {
		_ = s.space.claim(bs, forDiscard) // until the share is used up
	}
	wantErr(t, s.Zero(idA, top, 0, bs, false), storeapi.ErrNoSpace)
	must(t, s.WriteAtomic(idA, top, 0, []uint32{chunk.Zeros}, nil))
	wantBytes(t, s, idA, top, 0, make([]byte, bs))
}

func TestFreedSpaceRepaysTheReserve(t *testing.T) {
	s, _ := onlyReserve(t, 40)
	must(t, s.space.claim(10*bs, forDiscard))
	wantErr(t, s.space.claim(4*bs, forDiscard), storeapi.ErrNoSpace)
	must(t, s.Zero(idA, access, 0, 10*bs, false))
	must(t, s.space.claim(10*bs, forDiscard))
}

func TestConcurrentWritesStayOutOfTheReserve(t *testing.T) {
	s, _ := onlyReserve(t, 40)
	var all sync.WaitGroup
	for range 8 {
		all.Go(func() {
			for range 2000 {
				if s.space.take(bs, forData) == nil {
					t.Error("a write got space from the reserve")
					return
				}
			}
		})
	}
	all.Wait()
}
