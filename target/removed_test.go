package target

import (
	"errors"
	"testing"

	"pstorage/blockstore/block"
)

func TestAFileThatWasUnlinkedWhileOpenIsNotServed(t *testing.T) {
	c := newCluster("/.removed/7")
	v := newVolumes(c, c.open)
	defer v.Close()
	for _, name := range []string{".removed/7", ".removed/7@monday"} {
		if _, err := v.Lookup(t.Context(), name); !errors.Is(err, block.ErrNotFound) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, ok, _ := v.snapshotNamed(t.Context(), ".removed/7@monday"); ok {
		t.Error("its snapshots are served")
	}
}
