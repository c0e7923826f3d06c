package image

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// seeds are small images of each format that the tool can make, and the signatures of the others.
func seeds(f *testing.F) {
	f.Helper()
	for _, m := range signatures {
		f.Add(append(make([]byte, m.at), m.text...))
	}
	f.Add([]byte("# Disk DescriptorFile\nparentCID=ffffffff\nRW 100 FLAT \"x-flat.vmdk\" 0\nRW 7 ZERO\n"))
	f.Add(append([]byte("conectix"), make([]byte, 504)...))
	header := func(length int, words map[int]byte, text string, at int) {
		h := make([]byte, length)
		copy(h[at:], text)
		for i, b := range words {
			h[i] = b
		}
		f.Add(h)
	}
	header(4096, map[int]byte{7: 3, 23: 9, 30: 1, 39: 1, 46: 2, 0x206: 4}, "QFI\xfb", 0)
	header(4096, map[int]byte{28: 1, 32: 9, 36: 9, 64: 1}, "WithoutFreeSpace", 0)
	header(4096, map[int]byte{0x155: 2, 0x159: 4, 0x172: 1, 0x179: 2, 0x180: 9}, "\x7f\x10\xda\xbe", 0x40)
	header(4096, map[int]byte{12: 99, 20: 1, 45: 2, 56: 1, 512: 2, 1024: 5}, "KDMV", 0)
}

// No content of a file may cause reads beyond its end, or a crash.
func FuzzWhole(f *testing.F) {
	seeds(f)
	f.Fuzz(func(t *testing.T, data []byte) {
		r := bytes.NewReader(data)
		kind, err := Identify(r, r.Size())
		if err != nil {
			t.Fatal(err)
		}
		if size, err := DiskSize(r); size < 0 || err != nil {
			t.Fatalf("a disk of %d bytes, %v", size, err)
		}
		if kind.Format != "" {
			_ = CheckComplete(r, r.Size(), kind.Format)
			_ = checkSize(imageFile{r, uint64(r.Size())}, kind.Format, 0)
		}
	})
}

// No description of an image may refer to a file outside of its folder.
func FuzzDescriptor(f *testing.F) {
	seeds(f)
	dir := f.TempDir()
	f.Fuzz(func(t *testing.T, data []byte) {
		file := filepath.Join(dir, "x.vmdk")
		if err := os.WriteFile(file, data, 0o600); err != nil {
			t.Fatal(err)
		}
		d, err := descriptors{}.load(file, 0)
		if err != nil {
			return
		}
		for _, e := range d.extents {
			if d.apart && e.file != "" && filepath.Dir(filepath.Join(dir, e.file)) != dir {
				t.Errorf("%q is taken", e.file)
			}
		}
	})
}
