package drive

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	sysBlock = "/sys/block"
	// sector is the unit of sysfs and partx, whatever the disk's own sectors are.
	sector = 512
	// MinSize is the size of the smallest disk that can be prepared, in bytes.
	MinSize = 512 << 20
)

// Disk is a whole disk, by the kernel's name for it. Its methods read only what the kernel knows,
// so they do not wait for a disk that hangs.
type Disk string

// List returns the disks that are present.
func List() (disks []Disk, err error) {
	entries, err := os.ReadDir(sysBlock)
	for _, entry := range entries {
		if d := Disk(entry.Name()); d.Present() {
			disks = append(disks, d)
		}
	}
	return disks, err
}

// Find returns the disk that a device file, or a link to one, stands for.
func Find(path string) (Disk, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return "", fmt.Errorf("%s: %w: %w", path, ErrNoDisk, err)
	}
	if st.Mode&unix.S_IFMT != unix.S_IFBLK {
		return "", fmt.Errorf("%s: %w: it is not a block device (run lsblk to list the disks)", path, ErrNoDisk)
	}
	rdev := uint64(st.Rdev)
	dir, err := filepath.EvalSymlinks("/sys/dev/block/" + deviceNumber(int(unix.Major(rdev)), int(unix.Minor(rdev))))
	if err != nil {
		return "", fmt.Errorf("%s: %w: the device does not exist", path, ErrNoDisk)
	}
	if attribute(dir, "partition") != "" {
		return "", fmt.Errorf("%s: %w: it is a partition of %s", path, ErrNoDisk, Disk(filepath.Base(filepath.Dir(dir))).Path())
	}
	return Disk(filepath.Base(dir)), nil
}

func deviceNumber(major, minor int) string { return fmt.Sprintf("%d:%d", major, minor) }

// attribute returns the content of a file in sysfs; empty if there is none.
func attribute(parts ...string) string {
	text, _ := os.ReadFile(filepath.Join(parts...))
	return strings.TrimSpace(string(text))
}

// node returns the path of a device's file. Sysfs writes "!" for a slash in a name.
func node(name string) string { return "/dev/" + strings.ReplaceAll(name, "!", "/") }

func (d Disk) dir() string                  { return filepath.Join(sysBlock, string(d)) }
func (d Disk) attribute(name string) string { return attribute(d.dir(), name) }

// Path returns the disk's device file.
func (d Disk) Path() string { return node(string(d)) }

// Model returns what the disk calls its make; empty if it does not say.
func (d Disk) Model() string { return d.attribute("device/model") }

// Size returns the disk's capacity in bytes.
func (d Disk) Size() int64 {
	sectors, _ := strconv.ParseInt(d.attribute("size"), 10, 64)
	return sectors * sector
}

// Present reports whether the disk can be reached. Some controllers keep the device of a pulled
// disk, and take it offline or report a size of 0.
func (d Disk) Present() bool {
	return d.Size() > 0 && d.attribute("hidden") != "1" && d.attribute("device/state") != "offline"
}

// Instance tells the disk from an earlier one that had its name. It is empty before Linux 5.15.
func (d Disk) Instance() string { return d.attribute("diskseq") }

const (
	iscsiLUN    = "an iSCSI LUN"
	networkDisk = "a network disk"
)

// NetworkMounts returns the mount points of the disks that are connected over the network, such as
// iSCSI LUNs and NVMe/TCP namespaces.
func NetworkMounts() (dirs []string) {
	all, _ := List() // without sysfs, no disk is known to be a LUN
	for _, d := range all {
		if kind := d.NotLocal(); kind != iscsiLUN && kind != networkDisk {
			continue
		}
		mounts, _ := d.Mounts()
		for _, m := range mounts {
			dirs = append(dirs, m.Dir)
		}
	}
	return dirs
}

// notLocal has parts of paths in sysfs, and what a disk is that has one of them.
var notLocal = []struct{ part, what string }{
	{"/nvme-fabrics/", networkDisk}, {"/session", iscsiLUN}, {"/rport-", "a Fibre Channel LUN"},
	{"/usb", "a USB disk"}, {"/rbd/", networkDisk},
}

// NotLocal says what the disk is if it is no fixed disk of this host; else it returns "".
func (d Disk) NotLocal() string {
	device, err := filepath.EvalSymlinks(filepath.Join(d.dir(), "device"))
	if err != nil {
		return "a virtual device"
	}
	// The controllers of a namespace with several paths are links in the folder of its subsystem.
	transports, _ := filepath.Glob(filepath.Join(device, "nvme*/transport")) // the pattern is good
	if slices.ContainsFunc(transports, func(t string) bool { return attribute(t) != "pcie" }) {
		return networkDisk
	}
	for _, kind := range notLocal {
		if strings.Contains(device, kind.part) {
			return kind.what
		}
	}
	if d.attribute("removable") == "1" {
		return "a removable disk"
	}
	return ""
}

// Twin returns another device with the same world-wide name, which is a second path to the same
// disk; empty if there is none.
func (d Disk) Twin() Disk {
	all, _ := List()
	for _, other := range all {
		if other != d && d.worldWideName() != "" && other.worldWideName() == d.worldWideName() {
			return other
		}
	}
	return ""
}

func (d Disk) worldWideName() string { return cmp.Or(d.attribute("wwid"), d.attribute("device/wwid")) }

// CheckFit returns ErrUnfit, with the reason, if the disk cannot be prepared.
func (d Disk) CheckFit() error {
	var why string
	switch zoned := d.attribute("queue/zoned"); {
	case d.Size() < MinSize:
		why = fmt.Sprintf("it is smaller than %d MiB", MinSize>>20)
	case d.attribute("ro") == "1":
		why = "it is read-only"
	case zoned == "host-managed":
		why = "it is a zoned device (host-managed SMR) and does not support random writes"
	case d.attribute("ext_range") == "1":
		why = "it does not support partitions; create a file system on it with mkfs"
	default:
		return nil
	}
	return fmt.Errorf("%s %w: %s", d.Path(), ErrUnfit, why)
}

// devices returns the folders in sysfs of the disk and of the partitions that the kernel knows.
func (d Disk) devices() []string {
	dirs := []string{d.dir()}
	marks, _ := filepath.Glob(filepath.Join(d.dir(), "*/partition")) // the pattern is good
	for _, mark := range marks {
		dirs = append(dirs, filepath.Dir(mark))
	}
	return dirs
}

// nodeOf returns the device file of a partition; empty if the kernel does not have it as it is in
// the table.
func (d Disk) nodeOf(v Volume) string {
	want := fmt.Sprintf("%d %d %d", v.Number, v.Start/sector, v.Size/sector)
	for _, dir := range d.devices() {
		if attribute(dir, "partition")+" "+attribute(dir, "start")+" "+attribute(dir, "size") == want {
			return node(filepath.Base(dir))
		}
	}
	return ""
}
