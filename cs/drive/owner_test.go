package drive

import (
	"errors"
	"strings"
	"testing"

	"pstorage/itest/harness/loopdisk"
)

func TestTheOwnerRecordKeepsItsFormat(t *testing.T) {
	for golden, owner := range map[string]Owner{"0123456789abcdef b3.example": {"0123456789abcdef", "b3.example"}, "0123456789abcdef ": {ID: "0123456789abcdef"}} {
		if got := decodeOwner([]byte(golden)); got != owner || string(owner.encode()) != golden {
			t.Errorf("%q is read as %#v, and written as %q", golden, got, owner.encode())
		}
	}
}

func FuzzOwner(f *testing.F) {
	f.Add("0123456789abcdef b3")
	f.Fuzz(func(t *testing.T, record string) {
		if again := string(decodeOwner([]byte(record)).encode()); strings.Contains(record, " ") && again != record {
			t.Errorf("%q has become %q", record, again)
		}
	})
}

func TestAFileSystemThatWasNotUnmountedShowsItsOwner(t *testing.T) {
	a, b := Owner{"aaaaaaaaaaaaaaaa", "a"}, Owner{"bbbbbbbbbbbbbbbb", "b"}
	for _, mkfs := range []string{"mkfs.ext4", "mkfs.xfs"} {
		dir, disk, crashed := t.TempDir()+"/mount", loopdisk.New(t).Plug(""), loopdisk.New(t)
		mount := func(d *loopdisk.Disk, owner Owner, ownOnly bool) error {
			c := claim(t, d)
			defer c.Release()
			c.Owner, c.OwnOnly = owner, ownOnly
			return c.Mount(t.Context(), c.Content.Volumes[0], dir)
		}
		unmount := func() { must(t, errors.Join(Unmount(dir), RemoveMountPoint(dir))) }
		disk.Shell(mkfs + ` -q "$DISK"`)
		must(t, mount(disk, a, true)) // as one of an earlier version, it has no owner
		unmount()
		if err := mount(disk, b, true); !errors.Is(err, ErrNotOwned) {
			t.Fatalf("%s, unmounted by another host: %v", mkfs, err)
		}
		must(t, mount(disk, b, false))
		disk.Shell(`touch ` + dir + `/file; sync ` + dir + `/file; cp --sparse=always "$FILE" ` + crashed.File)
		unmount()

		before := crashed.Plug("").Fingerprint()
		if err := mount(crashed, a, true); !errors.Is(err, ErrNotOwned) || !strings.Contains(err.Error(), "host b") || crashed.Fingerprint() != before {
			t.Fatalf("%s, mounted by another host: %v", mkfs, err)
		}
		must(t, mount(crashed, Owner{b.ID, "renamed"}, true))
		must(t, ChangeOwnerID(b.ID, "cccccccccccccccc"))
		unmount()
		must(t, mount(crashed, Owner{ID: "cccccccccccccccc"}, true))
		unmount()
	}
}
