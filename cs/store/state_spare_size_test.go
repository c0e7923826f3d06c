package store

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheSpareFileGrowsWithTheDatabase(t *testing.T) {
	spare := spareFile{filepath.Join(t.TempDir(), spareName)}
	for _, c := range []struct{ db, want int64 }{{1 << 20, spareSize}, {9 << 20, 12 << 20}, {1 << 30, maxSpare}} {
		must(t, spare.restore(c.db))
		info, err := os.Stat(spare.name)
		if must(t, err); info.Size() != c.want {
			t.Errorf("a database of %d bytes has %d to spare, want %d", c.db, info.Size(), c.want)
		}
	}
}

func TestALargeDatabaseGetsASmallerSpareFileOnANearlyFullDisk(t *testing.T) {
	spare := spareFile{filepath.Join(smallDisk(t, "20m"), spareName)}
	must(t, spare.restore(1<<30))
	info, err := os.Stat(spare.name)
	if must(t, err); info.Size() != 2*spareSize {
		t.Errorf("%d bytes to spare", info.Size())
	}
}
