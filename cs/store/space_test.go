package store

import (
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
	"pstorage/cs/storeapi"
)

// wantUsed compares the used space that a store reports with that of its files, without headers and
// tables.
func wantUsed(t *testing.T, s *Store, after string, blocks int64) {
	t.Helper()
	s.audit.running.Wait()
	if used := s.space.used.Load(); used < (blocks-8)*bs || used > (blocks+8)*bs {
		t.Errorf("after the removal of %s %d blocks are counted as used, of %d", after, used/bs, blocks)
	}
}

type diskWithoutInodes struct{ disk.FS }

func (diskWithoutInodes) OutOfInodes(string) bool { return true }

func TestADiskWithoutInodesReportsNoFreeSpaceButAcceptsWrites(t *testing.T) {
	s, m := memStore(t, idA)
	s.audit.running.Wait()
	s.space.fs = diskWithoutInodes{m}
	if total, free, _ := s.Space(); total == 0 || free != 0 {
		t.Errorf("%d of %d bytes are reported as free", free, total)
	}
	must(t, write(s, idA, access, 0, pattern(1, bs)))
}

// The space of removed files is counted as free once, however often the removal is tried, and only
// if it was counted as used before.
func TestSpaceOfRemovedFilesIsGivenBackOnce(t *testing.T) {
	for _, c := range []struct {
		name   string
		remove func(s *Store) error
		left   int64
	}{
		{"a replica", func(s *Store) error { return s.Remove([]chunk.ID{idA}) }, 60},
		{"a layer", func(s *Store) error { return s.Merge(idA, freely) }, 100},
	} {
		for _, restart := range []bool{false, true} {
			s, m := memStore(t, idA, idB)
			top := access
			top.Layer = 2
			must(t, write(s, idA, access, 0, pattern(1, 40*bs)))
			must(t, write(s, idA, top, 0, pattern(2, 40*bs)))
			must(t, write(s, idB, access, 0, pattern(3, 60*bs)))
			must(t, s.Flush(7, 1))
			must(t, s.MarkGone(7, 1, 2))
			failing(m, disktest.OpRemove, "00000000.", disk.ErrIO)
			for range 3 {
				wantErr(t, c.remove(s), storeapi.ErrIO)
			}
			m.Fails(nil)
			if restart {
				m.Restart(false)
				_ = s.Close()
				s = opened(t, m, "cs", Options{})
				t.Cleanup(func() { _ = s.Close() })
			} else {
				must(t, c.remove(s))
			}
			wantUsed(t, s, c.name, c.left)
		}
	}
}

func TestSpaceOfLayersThatABaseLosesIsGivenBack(t *testing.T) {
	s, _ := memStore(t, idA)
	top := access
	top.Layer = 2
	must(t, write(s, idA, access, 0, pattern(1, 40*bs)))
	must(t, write(s, idA, top, 0, pattern(2, 40*bs)))
	must(t, s.Flush(7, 1))
	must(t, s.Demote([]chunk.ID{idA}))
	must(t, errors.Join(s.Prepare([]Preparation{rebuilt(idA, 2, 1)})...))
	wantUsed(t, s, "a layer", 40)
}
