package blockstore

import (
	"slices"
	"testing"
)

// A sparse file of a petabyte has sixteen million chunks, of which few exist.
func TestTheTableHasPagesOnlyWhereThereAreChunks(t *testing.T) {
	var table chunkTable
	want := []uint32{0, 1, tablePage, 1 << 24}
	for _, index := range want {
		if table.find(index) != nil || table.get(index) != table.find(index) {
			t.Errorf("chunk %d is found before it is made, or not after", index)
		}
	}
	var got []uint32
	table.each(func(ch *chunkState) bool { got = append(got, ch.index); return true })
	if !slices.Equal(got, want) {
		t.Errorf("the table has %v", got)
	}
	if table.page(1<<23) != nil {
		t.Error("there is a page without chunks")
	}
}
