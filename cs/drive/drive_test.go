package drive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pstorage/internal/gate"
	"pstorage/itest/harness/loopdisk"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func find(t *testing.T, loop *loopdisk.Disk) Disk {
	t.Helper()
	d, err := Find(loop.Device)
	must(t, err)
	return d
}

func claim(t *testing.T, loop *loopdisk.Disk) *Claim {
	t.Helper()
	c, err := find(t, loop).Claim(t.Context())
	must(t, err)
	t.Cleanup(c.Release)
	return c
}

func permit(t *testing.T, c *Claim) gate.Permit {
	t.Helper()
	p, err := gate.Open(t.Context(), c.Subject(), gate.Check{Run: func(context.Context) gate.Verdict { return gate.Clear() }})
	must(t, err)
	return p
}

func content(t *testing.T, loop *loopdisk.Disk) Content {
	t.Helper()
	c := claim(t, loop)
	c.Release()
	return c.Content
}

const onePartition = `echo 'label: gpt
type=linux, name="my data"' | sfdisk -q "$FILE"; `

func TestDataAreFoundAndNamedWithoutBeingChanged(t *testing.T) {
	for script, want := range map[string]string{
		``:                                      "nothing",
		`echo 'label: gpt' | sfdisk -q "$FILE"`: "nothing",
		`echo 'label: dos' | sfdisk -q "$FILE"`: "nothing",
		`tr '\0' '\377' </dev/zero | head -c 1M | dd of="$FILE" conv=notrunc`:            "nothing",
		`mkfs.ext4 -q -L 'a "b" \c' "$FILE"`:                                             `whole disk: ext4, label "a \"b\" \\c"`,
		`mkswap "$FILE"`:                                                                 "whole disk: swap",
		onePartition:                                                                     `partition 1 "my data": no recognized file system`,
		`echo 'type=83' | sfdisk -q "$FILE"`:                                             "partition 1: no recognized file system",
		onePartition + `mkfs.ext4 -qF -L 'é x' -E offset=1048576 "$FILE" 50M`:            `partition 1 "my data": ext4, label "é x"`,
		`echo x | dd of="$FILE" conv=notrunc`:                                            "unrecognized data",
		`echo x | dd of="$FILE" conv=notrunc bs=1M seek=599`:                             "unrecognized data",
		`head -c 3M /dev/urandom | dd of="$FILE" conv=notrunc bs=1M seek=300`:            "unrecognized data",
		`mkfs.ext4 -q "$FILE"; wipefs -a "$FILE"; echo 'label: gpt' | sfdisk -q "$FILE"`: "unrecognized data",
	} {
		loop := loopdisk.New(t)
		loop.Shell(script)
		before := loop.Fingerprint()
		if c := content(t, loop.Plug("")); c.String() != want || c.HasData() != (want != "nothing") {
			t.Errorf("%s: %v (data: %v), want %s", script, c, c.HasData(), want)
		}
		if loop.Detach(); loop.Fingerprint() != before {
			t.Errorf("%s: the disk was changed", script)
		}
	}
}

func TestADamagedTableCountsAsData(t *testing.T) {
	const (
		noMBR     = `dd if=/dev/zero of="$FILE" conv=notrunc count=1; `
		noPrimary = `dd if=/dev/zero of="$FILE" conv=notrunc seek=1 count=33; `
		noBackup  = `dd if=/dev/zero of="$FILE" conv=notrunc seek=1228767 count=33; `
		noEntries = `dd if=/dev/zero of="$FILE" conv=notrunc seek=2 count=32; `
	)
	for _, script := range []string{
		onePartition + noMBR, onePartition + noMBR + noPrimary, onePartition + noMBR + noBackup,
		onePartition + noPrimary + noBackup, onePartition + noEntries + noBackup,
		onePartition + noMBR + `echo 'label: dos' | sfdisk -q --wipe never "$FILE"`,
		strings.Replace(onePartition, "my data", "my unfinished", 1) + noMBR,
		`echo 'label: dos' | sfdisk -q "$FILE"; echo x | dd of="$FILE" conv=notrunc seek=8`,
	} {
		loop := loopdisk.New(t)
		loop.Shell(script)
		if c := content(t, loop.Plug("")); !c.HasData() {
			t.Errorf("%s: the disk has %v", script, c)
		}
		loop.Detach()
	}
}

func TestADiskInUseCannotBeClaimed(t *testing.T) {
	loop, dir := loopdisk.New(t), t.TempDir()
	loop.Shell(onePartition)
	loop.Plug("").Shell(`partx -u "$DISK"; mkfs.ext4 -q "$DISK"p1`)
	refused := func(want string) {
		t.Helper()
		if _, err := find(t, loop).Claim(t.Context()); !errors.Is(err, ErrInUse) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want: in use, %s", err, want)
		}
	}
	loop.Shell(`mount "$DISK"p1 ` + dir)
	refused("is mounted at " + dir)
	hidden, err := os.Open(dir) // keeps the file system mounted where nobody sees it
	must(t, err)
	must(t, unix.Unmount(dir, unix.MNT_DETACH))
	refused("the kernel has it open exclusively")
	must(t, hidden.Close())

	func() {
		above := loop.Shell(`losetup --find --show "$DISK"p1`)
		defer loop.Shell("losetup --detach " + above)
		refused("is the backing device of " + above)
	}()

	// A grandchild, since children of the process itself do not count.
	user := exec.Command("sh", "-c", `(exec 3<"$0"; echo open; read line); true`, loop.Device)
	in, err := user.StdinPipe()
	must(t, err)
	out, err := user.StdoutPipe()
	must(t, errors.Join(err, user.Start()))
	_, err = out.Read(make([]byte, 5))
	must(t, err)
	refused("is open in process")
	must(t, errors.Join(in.Close(), user.Wait()))
}

func TestNobodyMountsAClaimedDisk(t *testing.T) {
	loop := loopdisk.New(t).Plug("")
	loop.Shell(`mkfs.ext4 -q "$DISK"`)
	claim(t, loop)
	if err := unix.Mount(loop.Device, t.TempDir(), "ext4", 0, ""); !errors.Is(err, unix.EBUSY) {
		t.Errorf("mount: %v", err)
	}
}

func TestOnlyWholeDisksAreFound(t *testing.T) {
	loop := loopdisk.New(t)
	loop.Shell(onePartition)
	loop.Plug("").Shell(`partx -u "$DISK"`)
	for _, path := range []string{loop.Device + "p1", loop.File, loop.File + "-missing"} {
		if d, err := Find(path); !errors.Is(err, ErrNoDisk) {
			t.Errorf("%s: %q, %v", path, d, err)
		}
	}
	if what := find(t, loop).NotLocal(); what != "a virtual device" {
		t.Errorf("a loop device is %q", what)
	}
}

func TestAPreparedDiskIsAlignedAndMounts(t *testing.T) {
	for _, test := range []struct {
		sector int
		Options
	}{
		{512, Options{Filesystem: "ext4", Name: PlainName, Boot: true}},
		{4096, Options{Filesystem: "ext4", Name: HotplugName, Boot: true, Discard: true}},
		{4096, Options{Filesystem: "xfs", Name: HotplugName}},
	} {
		dir := filepath.Join(t.TempDir(), "a disk")
		loop := loopdisk.New(t)
		loop.Sector = test.sector
		loop.Shell(`mkfs.ext4 -q "$FILE"`)
		c := claim(t, loop.Plug(""))
		v, _, err := c.Prepare(t.Context(), permit(t, c), test.Options)
		must(t, err)
		if v.Start != 1<<20 || v.Size%block != 0 || v.Size < loopdisk.Size-3<<20 || v.Name != test.Name || v.Type != test.Filesystem || v.UUID == "" {
			t.Errorf("%+v: %+v", test, v)
		}
		must(t, c.Mount(t.Context(), v, dir))
		c.Release()
		var fs unix.Statfs_t
		if must(t, unix.Statfs(dir, &fs)); fs.Bsize != block {
			t.Errorf("%+v: blocks of %d bytes", test, fs.Bsize)
		}
		must(t, errors.Join(unix.Unmount(dir, 0), RemoveMountPoint(dir)))
		if after := content(t, loop); !after.HasData() || (len(after.Volumes) == 2) != test.Boot {
			t.Errorf("%+v: %v", test, after)
		}
	}
}

func TestNothingIsWrittenBelowAMountPoint(t *testing.T) {
	// The mount point is on a disk of its own, since not every file system has the flag.
	system, root := loopdisk.New(t).Plug(""), t.TempDir()
	system.Shell(`mkfs.ext4 -q "$DISK"; mount "$DISK" ` + root)
	defer system.Detach()
	loop, dir := loopdisk.New(t).Plug(""), filepath.Join(root, "disk")
	loop.Shell(`mkfs.ext4 -q "$DISK"`)
	c := claim(t, loop)
	must(t, c.Mount(t.Context(), c.Content.Volumes[0], dir))
	must(t, errors.Join(os.Mkdir(dir+"/cs", 0o700), unix.Unmount(dir, 0)))
	if err := os.Mkdir(dir+"/cs", 0o700); !errors.Is(err, unix.EPERM) {
		t.Errorf("without the disk: %v", err)
	}
}

// interrupt prepares a disk until the nth program that writes has done its work, and has that one
// fail. It reports whether there was such a program.
func interrupt(t *testing.T, loop *loopdisk.Disk, o Options, n int) bool {
	dir, path := t.TempDir(), os.Getenv("PATH")
	for _, program := range []string{"sfdisk", "mkfs." + o.Filesystem} {
		script := fmt.Sprintf("#!/bin/sh\nPATH='%s' %s \"$@\" && echo >>%[3]s/n && [ $(wc -l <%[3]s/n) != %d ]\n", path, program, dir, n)
		must(t, os.WriteFile(filepath.Join(dir, program), []byte(script), 0o700))
	}
	t.Setenv("PATH", dir+":"+path)
	defer t.Setenv("PATH", path)
	c := claim(t, loop)
	defer c.Release()
	_, _, err := c.Prepare(t.Context(), permit(t, c), o)
	return err != nil
}

func TestAnInterruptedPreparationIsKnownAndFinished(t *testing.T) {
	for _, test := range []struct {
		filesystem string
		programs   int    // that have done their work
		loss       string // of what the last one has written
	}{
		{"ext4", 1, ``},
		{"ext4", 1, `dd if=/dev/zero of="$FILE" conv=notrunc count=1`},
		{"ext4", 1, `dd if=/dev/zero of="$FILE" conv=notrunc count=34`},
		{"ext4", 1, `dd if=/dev/zero of="$FILE" conv=notrunc count=2; dd if=/dev/zero of="$FILE" conv=notrunc count=1 seek=1228799`},
		{"ext4", 2, ``},
		{"ext4", 2, `dd if=/dev/zero of="$FILE" conv=notrunc bs=4K seek=256 count=1`},
		{"ext4", 2, `dd if=/dev/zero of="$FILE" conv=notrunc bs=4K seek=257 count=1000`},
		{"xfs", 2, ``},
		{"xfs", 2, `dd if=/dev/zero of="$FILE" conv=notrunc bs=512 seek=2049 count=1000`},
	} {
		loop, o := loopdisk.New(t).Plug(""), Options{Filesystem: test.filesystem, Name: HotplugName}
		if !interrupt(t, loop, o, test.programs) {
			t.Fatalf("%+v: not interrupted", test)
		}
		loop.Detach()
		loop.Shell(test.loss)
		c := claim(t, loop.Plug(""))
		if c.Content.HasData() {
			t.Errorf("%+v: the disk has %v", test, c.Content)
		}
		if v, _, err := c.Prepare(t.Context(), permit(t, c), o); err != nil || v.Name != HotplugName || v.Type != test.filesystem {
			t.Errorf("%+v: %+v, %v", test, v, err)
		}
		c.Release()
		loop.Detach()
	}
}

func TestAnUnfinishedDiskThatWasUsedSinceHasData(t *testing.T) {
	for _, use := range []string{`mount "$DISK"p1 DIR; touch DIR/mine; umount DIR; rmdir DIR`, `mkfs.ext4 -qF "$DISK"p1`, `mkswap "$DISK"p1`} {
		loop := loopdisk.New(t).Plug("")
		interrupt(t, loop, Options{Filesystem: "ext4", Name: HotplugName}, 2)
		loop.Shell(strings.ReplaceAll(use, "DIR", t.TempDir()))
		if c := content(t, loop); !c.HasData() {
			t.Errorf("%s: the disk has %v", use, c)
		}
	}
}

func TestPeekingChangesNothingEvenAfterACrash(t *testing.T) {
	for _, mkfs := range []string{"mkfs.ext4", "mkfs.xfs"} {
		loop, dir := loopdisk.New(t).Plug(""), t.TempDir()
		loop.Shell(mkfs + ` -q "$DISK"; mount "$DISK" ` + dir + `; cd ` + dir + `; echo x >kept; echo x >orphan`)
		orphan, err := os.Open(dir + "/orphan")
		must(t, errors.Join(err, os.Remove(dir+"/orphan")))
		loop.Shell(`fsfreeze -f ` + dir + `; fsfreeze -u ` + dir + `; touch ` + dir + `/late; sync ` + dir + `/late`)
		loop.Pull()
		must(t, orphan.Close())
		before := loop.Plug("").Fingerprint()
		c := claim(t, loop)
		must(t, c.Peek(c.Content.Volumes[0], func(dir string) error {
			_, err := os.Stat(dir + "/kept")
			return err
		}))
		c.Release()
		if loop.Detach(); loop.Fingerprint() != before {
			t.Errorf("%s: the disk was changed", mkfs)
		}
	}
}

func TestAClaimThatWasCancelledLeavesTheDiskFree(t *testing.T) {
	loop := loopdisk.New(t).Plug("")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := find(t, loop).Claim(ctx); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	claim(t, loop)
}

func TestFstabKeepsItsLinesAndGetsOneForEachFolder(t *testing.T) {
	path := filepath.Join(t.TempDir(), "fstab")
	const old = "UUID=old /pstorage/a\\040b/ ext4 defaults 0 2"
	must(t, os.WriteFile(path, []byte("# disks\nUUID=\"root\" / ext4 defaults 0 1\n"+old), 0o600))
	replaced, err := Fstab(path).Add(Volume{UUID: "new", Type: "xfs"}, "/pstorage/a b")
	must(t, err)
	text, err := os.ReadFile(path)
	must(t, err)
	want := "# disks\nUUID=\"root\" / ext4 defaults 0 1\n# " + old + "\nUUID=new /pstorage/a\\040b xfs noatime,nodev,nosuid,nofail 0 0\n"
	if info, _ := os.Stat(path); string(text) != want || len(replaced) != 1 || info.Mode() != 0o600 {
		t.Errorf("%s\nreplaced %q, mode %v", text, replaced, info.Mode())
	}
	for uuid, want := range map[string]int{"root": 1, "old": 0} {
		if lines, err := Fstab(path).Naming("none", Content{Volumes: []Volume{{UUID: uuid}}}); err != nil || len(lines) != want {
			t.Errorf("%s is named by %q, %v", uuid, lines, err)
		}
	}
}

func TestEveryFormOfAReferenceToADiskIsFound(t *testing.T) {
	c := Content{Volumes: []Volume{{UUID: "ab-CD", Label: "my disk", PartUUID: "ef-01", Name: "data"}, {}}}
	for line, want := range map[string]bool{
		"fstab PARTUUID=EF-01 /a":                      true,
		"fstab PARTLABEL='data' /a":                    true,
		`fstab LABEL="my\040disk" /a`:                  true,
		`fstab /dev/disk/by-label/my\x20disk /a`:       true,
		"fstab /dev/disk/by-partuuid/ef-01 /a":         true,
		"fstab UUID=other /a xfs ro,logdev=UUID=ab-cd": true,
		"crypttab plain UUID=ab-cd none luks":          true,
		"crypttab # UUID=ab-cd":                        false,
		"fstab LABEL= /a":                              false,
		"fstab PARTUUID=ab-cd /a":                      false,
	} {
		dir := t.TempDir()
		file, text, _ := strings.Cut(line, " ")
		must(t, os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600))
		if found, err := Fstab(dir+"/fstab").Naming("none", c); err != nil || (len(found) == 1) != want {
			t.Errorf("%s: %v, %v", line, found, err)
		}
	}
}

func TestAPermitExpiresWhenTheContentChanges(t *testing.T) {
	loop := loopdisk.New(t).Plug("")
	c := claim(t, loop)
	whenEmpty, err := gate.Open(t.Context(), c.Subject(), c.Empty())
	loop.Shell(`mkfs.ext4 -q "$FILE"`) // as another host would
	must(t, errors.Join(err, c.Refresh(t.Context())))
	if _, _, err := c.Prepare(t.Context(), whenEmpty, Options{Filesystem: "ext4", Name: PlainName}); !errors.Is(err, gate.ErrCannotTell) {
		t.Error(err)
	}
}

func TestAMountedDiskGrowsEvenAfterAnInterruption(t *testing.T) {
	ctx, loop, dir := t.Context(), loopdisk.New(t).Plug(""), filepath.Join(t.TempDir(), "disk")
	c := claim(t, loop)
	before, _, err := c.Prepare(ctx, permit(t, c), Options{Filesystem: "xfs", Name: PlainName, Boot: true})
	must(t, errors.Join(err, c.Mount(ctx, before, dir)))
	c.Release()
	defer func() { must(t, errors.Join(Unmount(dir), RemoveMountPoint(dir))) }()
	for _, script := range []string{
		`truncate -s 800M "$FILE"; losetup -c "$DISK"`,
		`truncate -s 1000M "$FILE"; losetup -c "$DISK"; echo ,+ | sfdisk -q --no-reread --no-tell-kernel -N 1 "$DISK" 2>&1`,
	} {
		loop.Shell(script)
		g, err := PlanGrowth(ctx, dir)
		if must(t, err); !g.PartitionIsShort() {
			t.Fatalf("%s: %+v", script, g)
		}
		must(t, errors.Join(g.ExtendPartition(ctx), g.ExtendFilesystem(ctx)))
		g, err = PlanGrowth(ctx, dir)
		var fs unix.Statfs_t
		must(t, errors.Join(err, unix.Statfs(dir, &fs)))
		if before.Size = g.Volume.Size; g.PartitionIsShort() || g.Volume != before || int64(fs.Blocks)*block < g.Disk.Size()-100<<20 {
			t.Errorf("%s: %+v, %d blocks", script, g, fs.Blocks)
		}
	}
}

func TestAnUnreadableDiskIsNotTakenForAnEmptyOne(t *testing.T) {
	const partitioned = `printf 'label: dos\ntype=83\n' | sfdisk -q "$FILE"; mkfs.ext4 -qF -E offset=1048576 "$FILE" 50M`
	for _, script := range []string{``, `mkfs.ext4 -q "$FILE"`, partitioned} {
		for _, readable := range []int64{loopdisk.Size - block, 0} {
			loop := loopdisk.New(t)
			loop.Shell(script)
			d := find(t, loop.Plug(""))
			must(t, os.Truncate(loop.File, readable)) // the device keeps its size
			c, err := d.Probe(t.Context())
			if recognized := len(c.Volumes) == 1 && c.Volumes[0].Type == "ext4"; !recognized && err == nil {
				t.Errorf("%q with %d readable bytes: found %v", script, readable, c)
			}
			loop.Detach()
		}
	}
}
