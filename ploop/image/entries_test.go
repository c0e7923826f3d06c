package image

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestATableTakesMemoryOnlyWhereClustersAreAllocated(t *testing.T) {
	const clusters = 1 << 20
	path := filepath.Join(t.TempDir(), "image")
	head, err := Header{Version: 2, Cluster: MinCluster}.sized(clusters*MinCluster, sector)
	if err := errors.Join(err, os.WriteFile(path, head.encode(), 0o600), os.Truncate(path, head.DataStart)); err != nil {
		t.Fatal(err)
	}
	open := func() (*Disk, error) {
		f, err := OpenFile(path, true)
		if err != nil {
			t.Fatal(err)
		}
		return Open([]File{f}, Options{})
	}
	for _, written := range []int64{5, clusters - 1} {
		d, err := open()
		if err != nil {
			t.Fatal(err)
		}
		if _, err := d.WriteAt([]byte{1}, written*MinCluster); errors.Join(err, d.Close()) != nil {
			t.Fatal(err)
		}
	}
	if err := os.Truncate(path, 4*maxFree*MinCluster); err != nil { // a long, sparse tail
		t.Fatal(err)
	}
	d, err := open()
	if err != nil {
		t.Fatal(err)
	}
	pages, table := 0, &d.top().table
	for i := range table.pages {
		if table.pages[i].Load() != nil {
			pages++
		}
	}
	if got := slices.Collect(table.allocated()); pages != 2 || !slices.Equal(got, []int64{5, clusters - 1}) || len(d.space.free) != maxFree {
		t.Errorf("%d pages for the clusters %v, %d free places", pages, got, len(d.space.free))
	}
	if err := errors.Join(d.Close(), os.Truncate(path, 2*maxSlots*MinCluster)); err != nil {
		t.Fatal(err)
	}
	if _, err := open(); !errors.Is(err, ErrLimit) {
		t.Errorf("a file with too many clusters: %v", err)
	}
}

func TestEntriesThatWereCutOffDoNotComeBack(t *testing.T) {
	var e entries
	e.resize(3 * pageEntries)
	for _, i := range []int64{1, 9, 2 * pageEntries} {
		e.set(i, 7)
	}
	e.resize(5)
	e.resize(3 * pageEntries)
	if got := slices.Collect(e.allocated()); !slices.Equal(got, []int64{1}) {
		t.Error(got)
	}
}
