package smart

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

// deepest bounds how many layers of partitions, volume managers and arrays are followed.
const deepest = 16

// system is the directory below which sys, proc and dev are: "/", except in tests.
type system string

func (s system) path(parts ...string) string {
	return filepath.Join(append([]string{string(s)}, parts...)...)
}

// attribute returns the content of a file of a disk in sysfs; empty if there is none.
func (s system) attribute(disk, name string) string {
	text, _ := os.ReadFile(s.path("sys/block", disk, name))
	return validText(strings.TrimSpace(string(text)))
}

// validText replaces bytes that are no UTF-8. One of them would keep a whole report from being
// sent.
func validText(s string) string { return strings.ToValidUTF8(s, "?") }

// deviceOf returns the number, MAJOR:MINOR, of the device that has a path, or that the path is. It
// waits for as long as the path's file system does.
func deviceOf(path string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	number := st.Dev
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		number = st.Rdev
	}
	return fmt.Sprintf("%d:%d", unix.Major(uint64(number)), unix.Minor(uint64(number))), nil
}

// devicesOf returns the directories in sysfs of the devices that a path's file system is on; none
// if it is on no block device.
func (s system) devicesOf(path, number string) []string {
	if dir := s.path("sys/dev/block", number); exists(dir) {
		return []string{dir}
	}
	// Btrfs has numbers of its own, and may be on several devices. The mount names one of them.
	source, err := filepath.EvalSymlinks(s.path(s.mountedFrom(path)))
	if err != nil || filepath.Dir(source) != s.path("dev") {
		return nil
	}
	members, _ := filepath.Glob(s.path("sys/fs/btrfs/*/devices", filepath.Base(source)))
	if len(members) == 0 {
		return []string{s.path("sys/class/block", filepath.Base(source))}
	}
	all, _ := filepath.Glob(filepath.Join(filepath.Dir(members[0]), "*"))
	return all
}

// unescape undoes what the kernel does to paths in its list of mounts.
var unescape = strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)

// mountedFrom returns the source of the mount that has a path, which is absolute and without links.
func (s system) mountedFrom(path string) (source string) {
	mounts, _ := os.ReadFile(s.path("proc/self/mounts"))
	longest := 0
	for line := range strings.Lines(string(mounts)) {
		fields := strings.Fields(line)
		if len(fields) < 2 {
			continue
		}
		at := strings.TrimSuffix(unescape.Replace(fields[1]), "/") + "/"
		if strings.HasPrefix(path+"/", at) && len(at) >= longest {
			source, longest = unescape.Replace(fields[0]), len(at)
		}
	}
	return source
}

// disksBelow returns the names of the whole disks that a device in sysfs is made of.
func disksBelow(device string, depth int) (names []string) {
	dir, err := filepath.EvalSymlinks(device)
	if err != nil || depth > deepest {
		return nil
	}
	if exists(filepath.Join(dir, "partition")) {
		dir = filepath.Dir(dir)
	}
	members, _ := os.ReadDir(filepath.Join(dir, "slaves"))
	if len(members) == 0 {
		return []string{filepath.Base(dir)}
	}
	for _, m := range members {
		names = append(names, disksBelow(filepath.Join(dir, "slaves", m.Name()), depth+1)...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// physical returns the names of the host's own disks. It leaves out what the kernel emulates,
// drives for removable media, and network disks, which may be the cluster's own volumes.
func (s system) physical() (names []string) {
	all, _ := os.ReadDir(s.path("sys/block"))
	for _, entry := range all {
		name := entry.Name()
		switch {
		case !exists(s.path("sys/block", name, "device")), s.isOnNetwork(name):
		case s.attribute(name, "removable") == "1", s.attribute(name, "hidden") == "1", s.attribute(name, "size") == "0":
		default:
			names = append(names, name)
		}
	}
	return names
}

// isOnNetwork reports whether a disk is an iSCSI LUN or a namespace of NVMe over Fabrics.
func (s system) isOnNetwork(name string) bool {
	place, _ := os.Readlink(s.path("sys/block", name))
	if strings.Contains(place, "/session") || strings.Contains(place, "/nvme-fabrics/") {
		return true
	}
	// With multipath, the device is the subsystem, which has links to its controllers.
	transports, _ := filepath.Glob(s.path("sys/block", name, "device/nvme*/transport"))
	return slices.ContainsFunc(transports, func(path string) bool {
		transport, err := os.ReadFile(path)
		return err == nil && strings.TrimSpace(string(transport)) != "pcie"
	})
}

// identity is what the kernel knows of a disk. It changes when another disk gets the name.
type identity struct {
	name, model, serial string
	capacity            uint64 // bytes
	instance            string
}

// sector is the unit of sizes in sysfs, whatever the disk's own sectors are.
const sector = 512

func (s system) identify(name string) identity {
	sectors, _ := strconv.ParseUint(s.attribute(name, "size"), 10, 64)
	return identity{name: name, capacity: sectors * sector, model: s.attribute(name, "device/model"),
		serial:   cmp.Or(s.attribute(name, "device/serial"), s.attribute(name, "serial")),
		instance: s.attribute(name, "diskseq") + " " + s.attribute(name, "device/wwid")}
}

// node returns the path of a disk's device file. Sysfs writes "!" for a slash in a name.
func (s system) node(name string) string { return s.path("dev", strings.ReplaceAll(name, "!", "/")) }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}
