package diskprobe

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

// step is the outcome of one probe.
type step struct {
	takes time.Duration
	err   error
}

// scriptedDisk plays its steps, and works afterwards.
type scriptedDisk struct{ steps []step }

func (d *scriptedDisk) String() string { return "disk" }
func (d *scriptedDisk) close()         {}

func (d *scriptedDisk) probe() error {
	if len(d.steps) == 0 {
		return nil
	}
	next := d.steps[0]
	d.steps = d.steps[1:]
	time.Sleep(next.takes)
	return next.err
}

func TestFaultsAreReportedOnceAndCleared(t *testing.T) {
	for name, test := range map[string]struct {
		steps []step
		want  []error
	}{
		"slow":             {[]step{{takes: 14 * time.Second}}, nil},
		"hangs":            {[]step{{takes: time.Minute}}, []error{ErrHangs, nil}},
		"hangs then fails": {[]step{{time.Minute, unix.EIO}, {time.Minute, unix.EIO}}, []error{ErrHangs, unix.EIO, nil}},
		"read-only":        {slices.Repeat([]step{{err: unix.EROFS}}, 200), []error{unix.EROFS}},
		"flaps":            {slices.Repeat([]step{{err: unix.EIO}, {}, {}, {}}, 10), []error{unix.EIO, nil}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got []error
			m := start([]target{&scriptedDisk{}, &scriptedDisk{test.steps}}, func(fault error) { got = append(got, fault) })
			time.Sleep(10 * time.Minute)
			m.Close()
			if !slices.EqualFunc(got, test.want, errors.Is) {
				t.Errorf("%s: reported %v, want %v", name, got, test.want)
			}
		})
	}
}

func TestAShortageIsNotAFault(t *testing.T) {
	for errno, want := range map[unix.Errno]error{unix.ENOSPC: nil, unix.EMFILE: nil, unix.EIO: unix.EIO, unix.EROFS: unix.EROFS} {
		if got := faultOf(&fs.PathError{Op: "write", Err: errno}); !errors.Is(got, want) {
			t.Errorf("%v: got %v, want %v", errno, got, want)
		}
	}
}

func TestAMissingOrReplacedPathIsDetected(t *testing.T) {
	dir := t.TempDir()
	path, aside := filepath.Join(dir, "data"), filepath.Join(dir, "aside")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	disk, err := newPathTarget(path)
	if err != nil {
		t.Fatal(err)
	}
	defer disk.close()
	after := func(change, want error) {
		t.Helper()
		if got := disk.probe(); change != nil || !errors.Is(got, want) {
			t.Fatalf("got %v, want %v (the change returned %v)", got, want, change)
		}
	}
	after(nil, nil)
	after(os.Rename(path, aside), ErrVanished)
	after(os.WriteFile(path, nil, 0o600), ErrVanished)
	after(os.Rename(aside, path), nil)
	if entries, err := os.ReadDir(dir); err != nil || len(entries) != 1 {
		t.Errorf("probes left files behind: %v, %v", entries, err)
	}
}
