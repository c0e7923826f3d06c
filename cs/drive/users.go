package drive

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Users says who uses the disk or its partitions, in a phrase for each. It cannot see mounts of
// other namespaces, nor pools of ZFS; Claim fails for these too.
func (d Disk) Users() (users []string) {
	var nodes []string
	for _, dir := range d.devices() {
		path := node(filepath.Base(dir))
		nodes = append(nodes, path)
		holders, _ := os.ReadDir(filepath.Join(dir, "holders"))
		for _, holder := range holders {
			users = append(users, fmt.Sprintf("%s is a member of %s", path, holderName(Disk(holder.Name()))))
		}
	}
	mounts, _ := d.Mounts()
	for _, m := range mounts {
		users = append(users, fmt.Sprintf("%s is mounted at %s", m.Device, m.Dir))
	}
	return slices.Concat(users, swapping(nodes), looping(nodes), opened(nodes))
}

func holderName(holder Disk) string {
	if name := holder.attribute("dm/name"); name != "" {
		return "/dev/mapper/" + name
	}
	return holder.Path()
}

func swapping(nodes []string) (users []string) {
	for line := range strings.Lines(attribute("/proc/swaps")) {
		if path, _, _ := strings.Cut(line, " "); slices.Contains(nodes, path) {
			users = append(users, path+" is used as swap space")
		}
	}
	return users
}

// looping finds loop devices on top of the nodes. They do not open them exclusively.
func looping(nodes []string) (users []string) {
	all, _ := List()
	for _, other := range all {
		if path := other.attribute("loop/backing_file"); slices.Contains(nodes, path) {
			users = append(users, fmt.Sprintf("%s is the backing device of %s", path, other.Path()))
		}
	}
	return users
}

// opened finds other processes that have one of the nodes open, as a hypervisor has the disk of its
// guest. It reads only links, since stat(2) would wait for every file system that hangs.
func opened(nodes []string) (users []string) {
	processes, _ := os.ReadDir("/proc")
	for _, p := range processes {
		if pid, err := strconv.Atoi(p.Name()); err != nil || pid == os.Getpid() {
			continue
		}
		dir := filepath.Join("/proc", p.Name())
		files, _ := os.ReadDir(filepath.Join(dir, "fd"))
		for _, file := range files {
			path, _ := os.Readlink(filepath.Join(dir, "fd", file.Name()))
			if slices.Contains(nodes, path) && !isBystander(dir) && !isGlance(dir, file.Name(), path) {
				users = append(users, fmt.Sprintf("%s is open in process %s (%s)", path, p.Name(), attribute(dir, "comm")))
				break
			}
		}
	}
	return users
}

// glanceFlags open a disk only to examine it. O_APPEND has no effect on reads, so it marks such a
// descriptor for other processes. O_NONBLOCK keeps a CD tray open.
const glanceFlags = syscall.O_RDONLY | syscall.O_APPEND | syscall.O_NONBLOCK

// glance opens the disk without making a claim of another process fail.
func (d Disk) glance() (*os.File, error) { return os.OpenFile(d.Path(), glanceFlags, 0) }

// isGlance reports whether a descriptor of a process is from glance, or has been closed meanwhile.
func isGlance(process, descriptor, path string) bool {
	var position, flags int64
	_, err := fmt.Sscanf(attribute(process, "fdinfo", descriptor), "pos: %d\nflags: %o", &position, &flags)
	if err == nil && flags&(syscall.O_ACCMODE|glanceFlags) == glanceFlags {
		return true
	}
	now, _ := os.Readlink(filepath.Join(process, "fd", descriptor))
	return now != path
}

// examiners are programs that open disks without using them. When two runs of losetup choose the
// same free loop device, the loser keeps it open while it waits to try another.
var examiners = []string{"(udev-worker)", "systemd-udevd", "smartctl", "smartd", "blkid", "wipefs", "partx", "losetup"}

// isBystander reports whether a process has a disk open only for a moment, and keeps no data on it:
// it examines the disk, it was killed and only finishes a flush, or it is a child of this one that
// has yet to close what it has inherited.
func isBystander(process string) bool {
	if slices.Contains(examiners, attribute(process, "comm")) {
		return true
	}
	status := attribute(process, "status")
	return wasKilled(status) || strings.Contains(status, fmt.Sprintf("\nPPid:\t%d\n", os.Getpid()))
}

// wasKilled reports whether the text of /proc/PID/status shows a pending SIGKILL.
func wasKilled(status string) bool {
	_, rest, _ := strings.Cut(status, "\nShdPnd:\t")
	mask, _, _ := strings.Cut(rest, "\n")
	pending, _ := strconv.ParseUint(mask, 16, 64)
	return pending&(1<<(syscall.SIGKILL-1)) != 0
}
