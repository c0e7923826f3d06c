package disk

import (
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// A power cut may leave a block allocated but not written. Recovery reads it before it asks.
func TestAnAllocatedBlockIsUnwrittenAlthoughItWasRead(t *testing.T) {
	dir := t.TempDir()
	f, err := OS{}.Create(filepath.Join(dir, "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(4 * page); err != nil {
		t.Fatal(err)
	}
	if OverwritesInPlace(dir) { // other file systems never leave such blocks
		if err := unix.Fallocate(f.(*osFile).fd, 0, 0, 4*page); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := f.WriteAt(make([]byte, page), 2*page); err != nil {
		t.Fatal(err)
	}
	if _, err := f.ReadAt(make([]byte, 4*page), 0); err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{true, true, false, true} {
		if got, err := f.Unwritten(int64(i)*page+512, 512); got != want || err != nil {
			t.Errorf("page %d is unwritten: %t, %v", i, got, err)
		}
	}
}
