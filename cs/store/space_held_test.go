package store

import (
	"errors"
	"testing"

	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

const testHeld = 4 << 20

// holding opens a store that holds a part of its reserve, on a disk of 512 MiB.
func holding(t *testing.T, m *disktest.Mem, held int64) *Store {
	t.Helper()
	m.Limit(512 << 20)
	s := opened(t, m, "cs", Options{Reserve: 0.9, HeldReserve: held})
	t.Cleanup(func() { _ = s.Close() })
	return s
}

// takeAllSpace lets another program fill the disk.
func takeAllSpace(t *testing.T, m *disktest.Mem, s *Store) {
	t.Helper()
	limited(t, m, s, 0)
	s.Space() // as for a heartbeat
}

func TestDiscardsWorkOnADiskThatAnotherProgramHasFilled(t *testing.T) {
	top, clone := access, preparation(idB)
	top.Layer, clone.ForDiscard = 2, true
	for name, discard := range map[string]func(s *Store) error{
		"above a snapshot":  func(s *Store) error { return s.Zero(idA, top, 0, 4*bs, true) },
		"a part of a block": func(s *Store) error { return s.Zero(idA, top, 512, 512, true) },
		"on a clone": func(s *Store) error {
			return errors.Join(errors.Join(s.Prepare([]Preparation{clone})...), s.Zero(idB, access, 0, testBlocks*bs, true))
		},
	} {
		for _, held := range []int64{0, testHeld} {
			m := disktest.NewMem(1)
			created(t, m, "cs")
			s := holding(t, m, held)
			prepared(t, s, idA)
			must(t, write(s, idA, access, 0, pattern(1, 8*bs)))
			takeAllSpace(t, m, s)
			if err := discard(s); (err == nil) != (held > 0) {
				t.Errorf("a discard %s with %d bytes held: %v", name, held, err)
			}
			wantErr(t, write(s, idA, top, 8*bs, pattern(2, bs)), storeapi.ErrNoSpace)
			wantBytes(t, s, idA, access, 0, pattern(1, 8*bs))
		}
	}
}

func TestTheHeldReserveOutlastsACrashAndIsRefilled(t *testing.T) {
	m := disktest.NewMem(1)
	created(t, m, "cs")
	wantHeld := func(when string, want int64) {
		t.Helper()
		if got, err := m.Allocated("cs/" + heldName); got != want {
			t.Errorf("%s, %d bytes are held, want %d (%v)", when, got, want, err)
		}
	}
	s := holding(t, m, testHeld)
	wantHeld("at the start", testHeld)
	takeAllSpace(t, m, s)
	m.Restart(false)
	_ = s.Close()

	s = opened(t, m, "cs", Options{Reserve: 0.9, HeldReserve: testHeld})
	t.Cleanup(func() { _ = s.Close() })
	wantErr(t, s.space.claim(bs, forData), storeapi.ErrNoSpace)
	wantHeld("after a refused write", testHeld)
	must(t, s.space.claim(bs, forDiscard))
	must(t, s.space.claim(bs, forDiscard))
	wantHeld("after two discards", testHeld-heldMargin-bs)

	m.Limit(512 << 20)
	must(t, s.space.claim(bs, forData))
	wantHeld("after space was freed", testHeld)
}

// rootReserve is a file system that reports no free space, as ext4 does while only root can write.
type rootReserve struct{ *disktest.Mem }

func (r rootReserve) Space(dir string) (total, free uint64, err error) {
	total, _, err = r.Mem.Space(dir)
	return total, 0, err
}

func TestReleasedSpaceCountsUntilTheDiskRefusesAWrite(t *testing.T) {
	m := disktest.NewMem(1)
	created(t, m, "cs")
	s := holding(t, m, testHeld)
	s.space.fs = rootReserve{m}
	for range 20 {
		must(t, s.space.claim(bs, forDiscard))
	}
	if got := s.space.held.bytes; got != testHeld-heldMargin-bs {
		t.Errorf("%d bytes are still held", got)
	}

	clone := preparation(idB)
	clone.ForDiscard = true
	takeAllSpace(t, m, s)
	wantErr(t, errors.Join(s.Prepare([]Preparation{clone})...), storeapi.ErrNoSpace)
	must(t, errors.Join(s.Prepare([]Preparation{clone})...))
}
