package store

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheSpareFileGrowsWithTheDatabase(t *testing.T) {
	dir := t.TempDir()
	db, spare := filepath.Join(dir, stateName), spareFile{name: filepath.Join(dir, spareName), size: spareSize}
	must(t, os.WriteFile(db, nil, 0o600))
	for _, c := range []struct{ db, want int64 }{{1 << 20, spareSize}, {9 << 20, 12 << 20}, {1 << 30, maxSpare}} {
		must(t, os.Truncate(db, c.db))
		must(t, spare.restore())
		info, err := os.Stat(spare.name)
		if must(t, err); info.Size() != c.want {
			t.Errorf("a database of %d bytes has %d to spare, want %d", c.db, info.Size(), c.want)
		}
	}
}
