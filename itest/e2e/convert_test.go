//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/itest/harness/eventually"
)

// With real processes: a volume is converted to an image file and back. A conversion that fails
// leaves nothing behind.
func TestVolumesAreConvertedToImagesAndBack(t *testing.T) {
	t.Parallel()
	need(t, "qemu-img")
	l := newExportLab(t)
	l.change(200)
	for _, file := range []string{"v.qcow2", "v.hds", "v.img", "V.VMDK", "v.vhd", "v.vhdx", "v.vdi", "nbd:x 10:00, schön.qcow2"} {
		command(t, l.c, "convert", "volume:v", l.file(file))
		name := strings.NewReplacer(".", "-", ":", "-", "/", "-").Replace(file)
		command(t, l.c, "convert", l.file(file), "volume:"+name)
		l.holds(name)
	}
	must(t, os.Mkdir(l.file("disk"), 0o755))
	must(t, os.Mkdir(l.file("other"), 0o755))
	command(t, l.c, "convert", "volume:v", l.file("disk/DiskDescriptor.xml"))
	command(t, l.c, "ploop", "snapshot", "-u", "11111111-0000-0000-0000-000000000000", l.file("disk/DiskDescriptor.xml"))
	command(t, l.c, "convert", l.file("disk/DiskDescriptor.xml@11111111-0000-0000-0000-000000000000"), "volume:ploop")
	l.holds("ploop")
	command(t, l.c, "convert", l.file("disk/DiskDescriptor.xml"), l.file("p.qcow2"))
	command(t, l.c, "convert", l.file("p.qcow2"), l.file("other/DiskDescriptor.xml"))
	command(t, l.c, "convert", l.file("other/DiskDescriptor.xml"), "volume:ploop2")
	l.holds("ploop2")
	if all := snapshotsOf(t, l.c, "v"); len(all) != 0 {
		t.Errorf("snapshots are left: %v", all)
	}
	l.refused(nil, 5, "convert", l.file("v.img"), "volume:v-img")
	l.refused(nil, 5, "convert", "volume:v", l.file("v.img"))
	must(t, os.Rename(l.file("v.qcow2"), l.file("cloud.img")))
	if said := l.refused(nil, 2, "convert", l.file("cloud.img"), "volume:broken"); !strings.Contains(said, "is a qcow2 image; use --format qcow2") {
		t.Error(said)
	}
	command(t, l.c, "convert", l.file("cloud.img"), "volume:cloud", "--format", "QCOW2")
	l.holds("cloud")
	must(t, os.Truncate(l.file("cloud.img"), 1<<20))
	if said := l.refused(nil, 1, "convert", l.file("cloud.img"), "volume:broken", "--format", "qcow2"); !strings.Contains(said, "is truncated") {
		t.Error(said)
	}
	command(t, l.c, "convert", l.file("cloud.img"), "volume:bytes", "--format", "raw")
	must(t, os.WriteFile(l.file("none.qcow2"), []byte("nothing"), 0o600))
	l.refused(nil, 1, "convert", l.file("none.qcow2"), "volume:broken")
	if out, err := exec.CommandContext(newContext(t), "qemu-img", "create", "-f", "qcow2", "-u",
		"-F", "raw", "-b", "/nowhere", l.file("half.qcow2"), "16M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	l.refused(nil, 1, "convert", l.file("half.qcow2"), "volume:broken")
	if out := command(t, l.c, "ls"); strings.Contains(out, "broken") {
		t.Error(out)
	}
}

// waitingTool replaces a tool. It reports that it was called, and waits until its caller is gone.
const waitingTool = `#!/bin/sh
case "$1" in info|check) exec "$REAL_TOOL" "$@";; esac
echo > "$CALLED"
exec cat <&3 > /dev/null
`

// With real processes: a conversion is killed. Its temporary volumes and snapshots disappear soon,
// without another command.
func TestAConversionThatIsKilledLeavesNothing(t *testing.T) {
	t.Parallel()
	need(t, "qemu-img")
	l := newExportLab(t)
	l.change(20)
	tools, scratch := t.TempDir(), t.TempDir()
	real, err := exec.LookPath("qemu-img")
	must(t, err)
	must(t, os.WriteFile(filepath.Join(tools, "qemu-img"), []byte(waitingTool), 0o700))
	must(t, exec.CommandContext(newContext(t), real, "create", "-f", "qcow2", l.file("disk.qcow2"), "1M").Run())
	called := filepath.Join(tools, "called")
	for _, args := range [][]string{{"convert", "volume:v", l.file("v.qcow2")}, {"convert", l.file("disk.qcow2"), "volume:made"}} {
		must(t, syscall.Mkfifo(called, 0o600))
		cmd := l.command(args...)
		cmd.Env = append(cmd.Env, "PATH="+tools+":"+os.Getenv("PATH"), "REAL_TOOL="+real, "CALLED="+called, "TMPDIR="+scratch)
		must(t, cmd.Start())
		_, err := os.ReadFile(called) // returns when the tool has opened and closed it
		must(t, err)
		must(t, cmd.Process.Kill())
		_ = cmd.Wait()
		must(t, os.Remove(called))
	}
	eventually.Succeeds(t, time.Minute, func() error {
		_, err := os.Stat(l.file("v.qcow2.partial"))
		snapshots, volumes := snapshotsOf(t, l.c, "v"), command(t, l.c, "ls")
		if len(snapshots) > 0 || strings.Contains(volumes, "made") || !os.IsNotExist(err) {
			return fmt.Errorf("there still are %v, %s; the file: %v", snapshots, volumes, err)
		}
		return nil
	})
	if files, err := os.ReadDir(scratch); err != nil || len(files) != 0 {
		t.Errorf("temporary files: %v, %v", files, err)
	}
}
