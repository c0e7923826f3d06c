package datapath

import (
	"bytes"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

func readAt(t *testing.T, d block.Device, offset, length int64) []byte {
	r := &block.Request{Op: block.Read, Offset: offset, Length: length, Data: make([]byte, length)}
	blocktest.Must(t, d, r)
	return r.Data
}

func TestAnOverlayKeepsItsWritesAcrossCrashesAndLeavesTheVolumeUnchanged(t *testing.T) {
	const sectors, size = 203, 203 * block.SectorSize
	volume, original, random := block.NewMemory(size), blocktest.Bytes(1, size), rand.New(rand.NewPCG(1, 1))
	blocktest.Must(t, volume, blocktest.Write(0, original))
	path, want := filepath.Join(t.TempDir(), "overlay"), bytes.Clone(original)
	anyRange := func() (offset, length int64) {
		first := random.Int64N(sectors)
		return first * block.SectorSize, min(1+random.Int64N(20), sectors-first) * block.SectorSize
	}
	for range 8 {
		d := &overlaidDevice{Device: volume, overlay: ok(openOverlay(path, os.O_CREATE))}
		for range 4 {
			offset, length := anyRange()
			r := blocktest.Write(offset, blocktest.Bytes(random.Uint64(), int(length)))
			if copy(want[offset:], r.Data); random.IntN(4) == 0 {
				r.Op, r.Data = block.WriteZeroes, nil
				clear(want[offset:][:length])
			}
			blocktest.Must(t, d, r)
			if offset, length = anyRange(); !bytes.Equal(readAt(t, d, offset, length), want[offset:][:length]) || !bytes.Equal(readAt(t, d, 0, size), want) {
				t.Fatal("a read returns other data than was written")
			}
		}
		// The process dies between the data of a new slot and its header.
		ok(d.overlay.file.WriteAt(blocktest.Bytes(2, block.SectorSize), d.overlay.end+headerSize))
		check(d.overlay.file.Close())
	}
	if !bytes.Equal(readAt(t, volume, 0, size), original) {
		t.Error("the volume has changed")
	}
}
