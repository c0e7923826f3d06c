package ploop

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/blocktest"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

const foreignCluster = 64 << 10

func (l lab) must(err error) {
	l.t.Helper()
	if err != nil {
		l.t.Fatal(err)
	}
}

// image creates an image of a size, with data at its start, and returns its Image element.
func (l lab) image(id descriptor.GUID, name, kind string, size int, data []byte) string {
	l.t.Helper()
	format := ploop.Format{Version: 2, Size: int64(size), Cluster: foreignCluster, Exact: true, Raw: kind == "Plain"}
	l.must(ploop.CreateImage(ploop.Folder(l.dir), name, format, func(d *image.Disk) error {
		_, err := d.WriteAt(data, 0)
		return err
	}))
	return fmt.Sprintf("<Image><GUID>%s</GUID><Type>%s</Type><File>%s</File></Image>", id, kind, name)
}

func storage(start, end int, images string) string {
	return fmt.Sprintf("<Storage><Start>%d</Start><End>%d</End><Blocksize>%d</Blocksize>%s</Storage>", start/512, end/512, foreignCluster/512, images)
}

// describe writes a descriptor whose states form a chain, the top last.
func (l lab) describe(size int, storages string, chain ...descriptor.GUID) {
	l.t.Helper()
	shots, parent := "", descriptor.None
	for _, id := range chain {
		shots, parent = shots+fmt.Sprintf("<Shot><GUID>%s</GUID><ParentGUID>%s</ParentGUID></Shot>", id, parent), id
	}
	l.must(os.WriteFile(l.disk(), fmt.Appendf(nil, "<Parallels_disk_image><Disk_Parameters><Disk_size>%d</Disk_size></Disk_Parameters>"+
		"<StorageData>%s</StorageData><Snapshots><TopGUID>%s</TopGUID>%s</Snapshots></Parallels_disk_image>", size/512, storages, parent, shots), 0o600))
}

// expect compares the size and contents of the disk, by way of ploop copy.
func (l lab) expect(when string, want []byte) {
	l.t.Helper()
	out := filepath.Join(l.t.TempDir(), "copy")
	l.run(0, "copy", "-s", l.disk(), "-d", out)
	f, err := image.OpenFile(out, false)
	l.must(err)
	d, err := image.Open([]image.File{f}, image.Options{ReadOnly: true})
	l.must(err)
	got := make([]byte, d.Size())
	_, err = d.ReadAt(got, 0)
	if l.must(errors.Join(err, d.Close())); !bytes.Equal(got, want) {
		l.t.Errorf("%s: the disk has %d bytes, want %d, or its contents differ", when, len(got), len(want))
	}
}

func TestADiskThatEndsWithinAClusterKeepsItsSize(t *testing.T) {
	for _, kind := range []string{"Plain", "Compressed"} {
		l, data := lab{t, t.TempDir()}, blocktest.Bytes(1, 2*foreignCluster+1536)
		l.describe(len(data), storage(0, len(data), l.image(descriptor.Top, "a", kind, len(data), data)), descriptor.Top)
		for _, command := range [][]string{
			{"snapshot", "-u", monday}, {"snapshot", "-u", tuesday}, {"snapshot-switch", "-u", tuesday}, {"snapshot-delete", "-u", monday},
			{"snapshot-merge", "-n", l.file("b")}, {"convert", "-f", "raw"}, {"convert", "-f", "ploop1"}, {"convert", "-v", "1"}, {"check"},
		} {
			l.run(0, append(command, l.disk())...)
			l.expect(fmt.Sprint(kind, command), data)
		}
	}
}

func TestATruncatedImageIsDamage(t *testing.T) {
	for _, kind := range []string{"Plain", "Compressed"} {
		l, data := lab{t, t.TempDir()}, blocktest.Bytes(1, foreignCluster)
		l.describe(2*len(data), storage(0, 2*len(data), l.image(descriptor.Top, "a", kind, len(data), data)), descriptor.Top)
		for _, command := range [][]string{{"check", "-r"}, {"check"}, {"snapshot"}, {"convert", "-f", "raw"}, {"copy", "-d", l.file("b"), "-s"}} {
			l.run(exitDamaged, append(command, l.disk())...)
		}
		l.run(0, "check", "-F", l.disk())
		l.expect(kind, append(data, make([]byte, len(data))...))
	}
}

func TestATruncatedRawSnapshotIsDamage(t *testing.T) {
	l, data := lab{t, t.TempDir()}, blocktest.Bytes(1, 2*foreignCluster)
	l.describe(len(data), storage(0, len(data), l.image(descriptor.Top, "a", "Plain", len(data), data)), descriptor.Top)
	l.run(0, "snapshot", "-u", monday, l.disk())
	l.run(0, "snapshot", "-u", tuesday, l.disk())
	for _, base := range []string{monday, tuesday} { // the second round follows a merge
		l.must(os.Truncate(l.file("a"), foreignCluster))
		for _, command := range [][]string{
			{"check", "-r"}, {"check"}, {"check", "-u", base}, {"snapshot"}, {"snapshot-switch", "-u", base}, {"snapshot-delete", "-u", base},
			{"copy", "-d", l.file("b"), "-s"},
		} {
			l.run(exitDamaged, append(command, l.disk())...)
		}
		l.run(0, "check", "-F", l.disk())
		l.run(0, "snapshot-delete", "-u", base, l.disk())
		l.expect(base, append(data[:foreignCluster:foreignCluster], make([]byte, foreignCluster)...))
	}
}

func TestASplitDiskIsReadAndNeverChanged(t *testing.T) {
	const first, second = foreignCluster + 512, 4 * foreignCluster
	l, want := lab{t, t.TempDir()}, make([]byte, first+second)
	a, b, newer := blocktest.Bytes(1, first), blocktest.Bytes(2, 2*foreignCluster), blocktest.Bytes(3, foreignCluster)
	copy(want, a)
	copy(want[first:], b)
	copy(want[first:], newer)
	l.describe(len(want),
		storage(first, len(want), l.image(monday, "b0", "Compressed", second, b)+l.image(descriptor.Top, "b1", "Compressed", second, newer))+
			storage(0, first, l.image(monday, "a0", "Plain", first, a)+l.image(descriptor.Top, "a1", "Compressed", first, nil)),
		monday, descriptor.Top)
	l.run(0, "check", l.disk())
	for _, command := range [][]string{
		{"snapshot"}, {"snapshot-switch", "-u", monday}, {"snapshot-delete", "-u", monday}, {"snapshot-merge", "-n", l.file("c")},
		{"convert", "-v", "1"}, {"convert", "-f", "preallocated"}, {"resize", "-s", "8m"},
	} {
		l.run(exitParameter, append(command, l.disk())...)
	}
	l.expect("split", want)
	l.must(os.Truncate(l.file("b1"), foreignCluster))
	l.run(exitDamaged, "check", "-r", l.disk())
}

func TestSnapshotsKeepTheirGUIDsWithATopGUID(t *testing.T) {
	l, old := lab{t, t.TempDir()}, blocktest.Bytes(1, foreignCluster)
	images := l.image(descriptor.Top, "a", "Compressed", len(old), old) + l.image(monday, "b", "Compressed", len(old), blocktest.Bytes(2, foreignCluster))
	l.describe(len(old), storage(0, len(old), images), descriptor.Top, monday)
	l.run(0, "snapshot", "-u", tuesday, l.disk())
	if got := l.run(0, "snapshot-list", "-H", "-o", "uuid", l.disk()); got != string(descriptor.Top)+"\n"+tuesday+"\n"+monday+"\n" {
		t.Error(got)
	}
	l.run(0, "snapshot-switch", "-u", string(descriptor.Top), l.disk())
	l.expect("rolled back", old)
}

func TestOnlyRegularFilesInTheDisksDirectoryAreUsed(t *testing.T) {
	outside := newLab(t)
	before, err := os.ReadFile(outside.file("root.hds"))
	outside.must(errors.Join(err, os.Remove(outside.disk()+".lck")))
	for _, name := range []string{"root.hds", descriptor.Name, descriptor.Name + ".lck"} {
		for _, replace := range []func(path string) error{
			func(path string) error { return os.Symlink(outside.file(name), path) },
			func(path string) error {
				return os.Symlink(filepath.Join("..", filepath.Base(outside.dir), name), path)
			},
			func(path string) error { return unix.Mkfifo(path, 0o600) },
		} {
			l := newLab(t)
			l.must(errors.Join(os.Remove(l.file(name)), replace(l.file(name))))
			for _, command := range [][]string{{"info", "-s"}, {"check"}, {"snapshot"}, {"resize", "-s", "128m"}, {"copy", "-d", l.file("b"), "-s"}} {
				l.run(exitOpen, append(command, l.disk())...)
			}
		}
	}
	l := newLab(t) // a link to a directory, and one where a temporary file goes
	text, err := os.ReadFile(l.disk())
	l.must(errors.Join(err, os.Symlink(outside.dir, l.file("sub")), os.Symlink(outside.file("root.hds"), l.disk()+".tmp")))
	l.run(0, "snapshot", l.disk())
	l.must(os.WriteFile(l.disk(), []byte(strings.Replace(string(text), "root.hds", "sub/root.hds", 1)), 0o600))
	l.run(exitOpen, "check", l.disk())
	after, err := os.ReadFile(outside.file("root.hds"))
	if _, lock := os.Stat(outside.disk() + ".lck"); err != nil || !bytes.Equal(before, after) || lock == nil {
		t.Errorf("files outside the directory were changed: %v", err)
	}
}

func TestAnImageIsNotMistakenForATemporaryFile(t *testing.T) {
	l, data := lab{t, t.TempDir()}, blocktest.Bytes(1, foreignCluster)
	images := l.image(monday, "a", "Compressed", len(data), nil) + l.image(descriptor.Top, "a.tmp", "Compressed", len(data), data)
	l.describe(len(data), storage(0, len(data), images), monday, descriptor.Top)
	l.run(exitParameter, "convert", "-v", "1", l.disk())
	l.expect("refused", data)
}
