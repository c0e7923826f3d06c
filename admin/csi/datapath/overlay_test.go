package datapath

import (
	"bytes"
	"errors"
	"flag"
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

var update = flag.Bool("update", false, "rewrite the golden file")

const goldenOverlay = "testdata/sample.overlay"

// A newer data path takes over the overlays of an older one.
func TestAnOverlayEqualsTheGoldenFile(t *testing.T) {
	const far = 1 << 40
	path, sector := filepath.Join(t.TempDir(), "overlay"), bytes.Repeat([]byte("a"), block.SectorSize)
	o := ok(openOverlay(path, os.O_CREATE))
	check(errors.Join(o.write(nil, far+block.SectorSize, block.SectorSize), o.write(sector, far+3*block.SectorSize, block.SectorSize),
		o.write(sector, 0, block.SectorSize), o.file.Close()))
	if *update {
		check(os.WriteFile(goldenOverlay, ok(os.ReadFile(path)), 0o644))
	}
	if !bytes.Equal(ok(os.ReadFile(path)), ok(os.ReadFile(goldenOverlay))) {
		t.Fatalf("the overlay differs from %s", goldenOverlay)
	}

	o = ok(openOverlay(path, 0))
	defer o.file.Close()
	got := bytes.Repeat([]byte("v"), block.Size)
	want := bytes.Clone(got)
	clear(want[block.SectorSize:][:block.SectorSize])
	copy(want[3*block.SectorSize:], sector)
	if check(o.patch(got, far)); !bytes.Equal(got, want) {
		t.Error("the golden file reads differently")
	}
}

// Whatever a file contains, it is refused or keeps a new write across a restart.
func FuzzOverlay(f *testing.F) {
	golden := ok(os.ReadFile(goldenOverlay))
	f.Add(golden, uint16(0))
	f.Add(golden[:slotSize+3], uint16(9))
	f.Fuzz(func(t *testing.T, content []byte, sector uint16) {
		path := filepath.Join(t.TempDir(), "overlay")
		check(os.WriteFile(path, content, 0o600))
		o, err := openOverlay(path, 0)
		if err != nil {
			return
		}
		want, offset := blocktest.Bytes(1, block.Size), int64(sector)*block.SectorSize
		check(errors.Join(o.write(want, offset, block.Size), o.file.Close()))
		o = ok(openOverlay(path, 0))
		defer o.file.Close()
		got := make([]byte, block.Size)
		if err := o.patch(got, offset); err != nil || !bytes.Equal(got, want) {
			t.Errorf("the write at %d is lost: %v", offset, err)
		}
	})
}
