package image

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// vhdFooter has no geometry, and places the header of a dynamic image after its own copy.
func vhdFooter(kind uint32, size uint64) []byte {
	footer := make([]byte, sector)
	copy(footer, footerVHD)
	binary.BigEndian.PutUint64(footer[headerAtVHD:], sector)
	binary.BigEndian.PutUint64(footer[sizeAtVHD:], size)
	binary.BigEndian.PutUint32(footer[typeAtVHD:], kind)
	var sum uint32
	for _, b := range footer {
		sum += uint32(b)
	}
	binary.BigEndian.PutUint32(footer[footerSumAtVHD:], ^sum)
	return footer
}

// twoBlocks is a dynamic image with blocks of two sectors. Only the disk's last sector was written.
func twoBlocks() (image, disk []byte) {
	header, table, bitmap := make([]byte, sector), bytes.Repeat([]byte{0xff}, sector), make([]byte, sector)
	copy(header, headerVHD)
	binary.BigEndian.PutUint64(header[tableAtVHD:], 2*sector)
	binary.BigEndian.PutUint32(header[entriesAtVHD:], 2)
	binary.BigEndian.PutUint32(header[blockSizeAtVHD:], 2*sector)
	binary.BigEndian.PutUint32(table[4:], 3)
	bitmap[0] = 0x40
	footer, data := vhdFooter(dynamicVHD, 4*sector), bytes.Repeat([]byte{7}, sector)
	return slices.Concat(footer, header, table, bitmap, data, data, footer), append(make([]byte, 3*sector), data...)
}

// readVHD returns the start of the disk of an image.
func readVHD(t *testing.T, image []byte) ([]byte, error) {
	name := filepath.Join(t.TempDir(), "image")
	writeFile(t, name, image)
	f, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	disk, err := openVHD(Part{File: f, Size: int64(len(image))})
	if err != nil {
		return nil, err
	}
	data := make([]byte, min(disk.Size(), 4<<20))
	if _, err := disk.ReadAt(data, 0); err != nil {
		t.Errorf("an image that was accepted cannot be read: %v", err)
	}
	return data, nil
}

func TestAVHDImageHasTheDiskThatItStates(t *testing.T) {
	dynamic, sparse := twoBlocks()
	fixed := append(slices.Clone(dynamic), vhdFooter(fixedVHD, uint64(len(dynamic)))...) // its guest stores another image
	for name, c := range map[string]struct {
		image, disk []byte
		err         error
	}{
		"dynamic":           {dynamic, sparse, nil},
		"without a footer":  {dynamic[:len(dynamic)-sector], sparse, nil},
		"without some data": {dynamic[:len(dynamic)-sector-1], nil, ErrCut},
		"fixed":             {fixed, dynamic, nil},
		"short footer":      {fixed[:len(fixed)-1], dynamic, nil},
		"without its start": {fixed[sector:], nil, ErrCut},
		"raw":               {sparse, nil, ErrDamaged},
		"differencing":      {vhdFooter(differencingVHD, sector), nil, ErrParent},
	} {
		if got, err := readVHD(t, c.image); !bytes.Equal(got, c.disk) || !errors.Is(err, c.err) {
			t.Errorf("%s: %d bytes, %v", name, len(got), err)
		}
	}
}

func TestTheVHDImagesOfTheToolAreRead(t *testing.T) {
	dir := toolDirectory(t)
	raw, file := filepath.Join(dir, "disk"), filepath.Join(dir, "disk.vhd")
	disk := sample(t, raw)
	tool(t, "convert", "-f", "raw", "-O", "vpc", "-o", "force_size=on", raw, file)
	image, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := readVHD(t, image); err != nil || !bytes.Equal(got, disk[:4<<20]) {
		t.Errorf("%d bytes, %v", len(got), err)
	}
}

func FuzzVHD(f *testing.F) {
	dynamic, _ := twoBlocks()
	f.Add(dynamic)
	f.Fuzz(func(t *testing.T, image []byte) { _, _ = readVHD(t, image) })
}
