package disk

import (
	"bytes"
	"errors"
	"os"
	"testing"
)

func TestAFileSystemIsTriedForHolesAndKeepsNothing(t *testing.T) {
	dir := t.TempDir()
	if err := (OS{}).CheckHoles(dir); err != nil && !errors.Is(err, ErrHoles) {
		t.Error(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("%v %v is left", left, err)
	}
	if err := (OS{}).CheckHoles(dir + "/none"); !errors.Is(err, ErrHoles) {
		t.Errorf("of a folder that is not there: %v", err)
	}
}

func TestReleasesOfTheKernelAreCompared(t *testing.T) {
	for release, want := range map[string]bool{
		"5.7.19": true, "5.4.0-216-generic": true, "4.18.0-553.el8_10.x86_64": true,
		"5.8.0": false, "5.10.0-35-amd64": false, "6.18.44-fc": false, "": false, "unknown": false,
	} {
		if got := before(release, 5, 8); got != want {
			t.Errorf("%q is before 5.8: %v", release, got)
		}
	}
}

// TestAPlaceIsReservedBeforeItIsWritten: a reserved range is a hole until its data are on the disk,
// also with kernels that would otherwise mark it as written at once.
func TestAPlaceIsReservedBeforeItIsWritten(t *testing.T) {
	dir := t.TempDir()
	if err := (OS{}).CheckHoles(dir); err != nil {
		t.Skip(err)
	}
	f := makeFile(t, OS{}, dir, "f", nil).(*osFile)
	defer f.Close()
	f.hasty = true
	must(t, f.Truncate(1<<20))
	f.reserve(0, 64<<10)
	hole, err := f.Hole(0, 64<<10)
	must(t, err)
	taken, err := OS{}.Allocated(dir + "/f")
	must(t, err)
	if !hole || taken < 64<<10 {
		t.Errorf("a hole: %v, with %d bytes taken", hole, taken)
	}
	want := bytes.Repeat([]byte{7}, 8192)
	_, err = f.WriteAt(want, 128<<10)
	must(t, err)
	must(t, f.Sync())
	got := make([]byte, len(want))
	_, err = f.ReadAt(got, 128<<10)
	must(t, err)
	if !bytes.Equal(got, want) {
		t.Error("other bytes than were written")
	}
}
