package store

import (
	"testing"

	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
)

// slowStat blocks the question for the size of a chunk file until release is closed.
type slowStat struct {
	*disktest.Mem
	release chan struct{}
}

func (s slowStat) Allocated(name string) (int64, error) {
	if name == "cs/"+layerName(idA, 1) {
		<-s.release
	}
	return s.Mem.Allocated(name)
}

func TestUsedSpaceIsKnownBeforeAnyFileIsMeasured(t *testing.T) {
	for name, c := range map[string]struct {
		edit        []disk.Change
		least, most uint64 // blocks
	}{
		"recorded":        {nil, 40, 41},
		"earlier release": {[]disk.Change{{Key: metaKey(metaUsed)}}, 40, uint64(preparation(idA).Blocks) + 8},
		"out of date":     {[]disk.Change{{Key: metaKey(metaUsed), Value: encodeUint64(9 * bs)}}, 9, 9},
	} {
		s, m := memStore(t, idA)
		must(t, write(s, idA, access, 0, pattern(1, 40*bs)))
		must(t, s.Close())
		must(t, change(m, "cs", func(*saved) ([]disk.Change, error) { return c.edit, nil }))
		slow := slowStat{m, make(chan struct{})}
		s, err := Open(slow, "cs", Options{})
		must(t, err)
		if _, _, used := s.Space(); used/bs < c.least || used/bs > c.most {
			t.Errorf("%s: %d blocks are used at the start, want %d to %d", name, used/bs, c.least, c.most)
		}
		close(slow.release)
		wantUsed(t, s, "nothing", 40)
		must(t, s.Close())
	}
}

func TestAFileThatWasDeletedFromAClosedStoreIsReportedWithoutARead(t *testing.T) {
	s, m := memStore(t, idA, idB)
	must(t, write(s, idA, access, 0, pattern(1, bs)))
	must(t, s.Close())
	must(t, m.Remove(s.layerName(idA, 1)))
	var bad reports
	s = opened(t, m, "cs", Options{OnBadReplica: bad.add})
	must(t, s.Close())
	if all := inventory(s); bad.count() != 1 || !all[idA].Damaged || all[idB].Damaged {
		t.Errorf("%d reports, inventory %+v", bad.count(), all)
	}
}
