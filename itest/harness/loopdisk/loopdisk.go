// Package loopdisk gives tests disks that can be plugged in and pulled: sparse files behind loop
// devices. The kernel sends its real uevents for them.
package loopdisk

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// Size is the capacity of each disk, in bytes.
const Size = 600 << 20

// Disk is a disk that ends with its test.
type Disk struct {
	File   string // its content
	Device string // its device file; empty while it has none
	Sector int    // bytes of its logical sectors

	t    testing.TB
	link string
}

// New returns an empty disk that is not plugged in. It skips the test on a machine that cannot have
// one.
func New(t testing.TB) *Disk {
	t.Helper()
	if _, err := os.Stat("/dev/loop-control"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root, and loop devices")
	}
	for _, program := range []string{"losetup", "sfdisk", "mkfs.ext4", "mkfs.xfs"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip(err)
		}
	}
	d := &Disk{File: filepath.Join(t.TempDir(), "disk"), Sector: 512, t: t}
	d.must(os.WriteFile(d.File, nil, 0o600))
	d.must(os.Truncate(d.File, Size))
	t.Cleanup(d.Detach)
	return d
}

func (d *Disk) must(err error) {
	d.t.Helper()
	if err != nil {
		d.t.Fatal(err)
	}
}

// Shell runs a script in which $DISK is the device and $FILE its content, and returns its output.
func (d *Disk) Shell(script string) string {
	d.t.Helper()
	command := exec.Command("sh", "-ec", script)
	command.Env = append(os.Environ(), "DISK="+d.Device, "FILE="+d.File)
	out, err := command.CombinedOutput()
	if err != nil {
		d.t.Fatalf("%s: %v: %s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// Plug gives the disk a new device. If bay is not empty, that folder gets a link to the device
// before the disk appears. The link exists only while the device is this disk's, so a daemon that
// is confined to the folder never meets the loop device of another test.
func (d *Disk) Plug(bay string) *Disk {
	d.t.Helper()
	d.Detach()
	d.must(os.Truncate(d.File, Size)) // what was written to a pulled disk is beyond its end
	d.Device = d.Shell(fmt.Sprintf(`losetup --find --show --partscan --sector-size %d --offset %d "$FILE" 2>/dev/null`, d.Sector, Size))
	if bay != "" {
		d.link = filepath.Join(bay, filepath.Base(d.Device))
		d.must(os.Symlink(d.Device, d.link))
	}
	d.setOffset(0)
	return d
}

// Pull takes the disk away from whoever uses it: its file systems fail and write nothing more, and
// its device has a size of 0. A loop device that is in use cannot be removed.
func (d *Disk) Pull() {
	d.t.Helper()
	for _, dir := range d.Mounts() {
		d.must(ShutDown(dir))
	}
	d.setOffset(Size)
}

// ShutDown makes the file system that is mounted at dir fail, without writing its cached data.
func ShutDown(dir string) error {
	const shutdown, noLogFlush = 0x8004587d, 2 // EXT4_IOC_SHUTDOWN, which XFS has too
	if mounted, err := mountinfo.Mounted(dir); !mounted {
		return errors.Join(fmt.Errorf("%s is not a mount point", dir), err)
	}
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(unix.IoctlSetPointerInt(int(root.Fd()), shutdown, noLogFlush), root.Close())
}

// setOffset says where in the file the disk begins.
func (d *Disk) setOffset(offset uint64) {
	d.t.Helper()
	device, err := os.OpenFile(d.Device, os.O_RDWR, 0)
	d.must(err)
	defer device.Close()
	info, err := unix.IoctlLoopGetStatus64(int(device.Fd()))
	d.must(err)
	info.Offset = offset
	d.must(unix.IoctlLoopSetStatus64(int(device.Fd()), info))
}

// Mounts returns where the disk and its partitions are mounted.
func (d *Disk) Mounts() (dirs []string) {
	d.t.Helper()
	all, err := mountinfo.GetMounts(nil)
	d.must(err)
	for _, m := range all {
		if d.Device != "" && (m.Source == d.Device || strings.HasPrefix(m.Source, d.Device+"p")) {
			dirs = append(dirs, m.Mountpoint)
		}
	}
	return dirs
}

// Detach unmounts the disk, and gives up its device.
func (d *Disk) Detach() {
	d.t.Helper()
	if d.Device == "" {
		return
	}
	if d.link != "" {
		d.must(os.Remove(d.link))
	}
	for _, dir := range d.Mounts() {
		d.must(unix.Unmount(dir, unix.MNT_DETACH))
		_ = exec.Command("chattr", "-i", dir).Run() // or the test's folder cannot be removed; it may lack the flag
	}
	d.Shell(`losetup --detach "$DISK"`)
	d.Device, d.link = "", ""
}

// Fingerprint returns a text that changes with each byte of the disk.
func (d *Disk) Fingerprint() string {
	d.t.Helper()
	file, err := os.Open(d.File)
	d.must(err)
	defer file.Close()
	sum, block := sha256.New(), make([]byte, 4096)
	for at := int64(0); ; at += int64(len(block)) {
		if at, err = file.Seek(at, unix.SEEK_DATA); errors.Is(err, unix.ENXIO) {
			return fmt.Sprintf("%x", sum.Sum(nil))
		}
		_, err = io.ReadFull(file, block)
		d.must(err)
		if bytes.Count(block, []byte{0}) != len(block) { // holes come and go with the page cache
			sum.Write(append(strconv.AppendInt(nil, at, 10), block...))
		}
	}
}
