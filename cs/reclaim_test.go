package cs

import (
	"testing"

	"pstorage/cs/disk"
	"pstorage/cs/wire"
)

// halfEmptyDisk is the host's file system with a fixed amount of free space. On a nearly full disk,
// discards free their space at once and leave nothing to reclaim.
type halfEmptyDisk struct{ disk.OS }

func (halfEmptyDisk) Space(string) (total, free uint64, err error) { return 1 << 40, 1 << 39, nil }

func TestSpaceThatDiscardsHaveLeftIsGivenBack(t *testing.T) {
	n := create(t, 1025, func(c *Config) { c.Disk = halfEmptyDisk{} })
	f := n.attached()
	f.must(prepareCommand(testChunk, 1, false, 1))
	c := n.dial(t, 1)
	wantStatus(t, do(c, inLayer(writeCall(testChunk, 1, 0, 1), 1)), wire.OK)
	wantStatus(t, do(c, writeCall(testChunk, 1, 0, 2)), wire.OK)
	zero := &wire.Call{Op: wire.OpZero, Chunk: testChunk, Layer: 2, Epoch: testEpoch, Version: 1, Length: 4096}
	wantStatus(t, do(c, zero), wire.OK)
	if left := n.Server.engine.Reclaimable(); len(left) != 1 || left[0] != testChunk {
		t.Fatalf("chunks %v have something left", left)
	}
	n.reclaimAll(t.Context())
	if left := n.Server.engine.Reclaimable(); len(left) > 0 {
		t.Errorf("chunks %v have it still", left)
	}
}
