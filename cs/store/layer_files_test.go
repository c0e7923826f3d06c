package store

import (
	"errors"
	"testing"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/disk/disktest"
)

func TestALayerWithoutSpaceForItsHeaderLeavesNoFile(t *testing.T) {
	s, m := memStore(t)
	m.Fails(func(step disktest.Step) error {
		if step.Op == disktest.OpWrite {
			return disk.ErrNoSpace
		}
		return nil
	})
	defer m.Fails(nil)
	if _, _, err := s.createFile(chunk.Header{ID: idA, Layer: 1, Blocks: 256}, false); !errors.Is(err, disk.ErrNoSpace) {
		t.Fatal(err)
	}
	if names, err := m.List(s.directoryOf(idA)); err != nil || len(names) > 0 {
		t.Errorf("the directory has %v, %v", names, err)
	}
}
