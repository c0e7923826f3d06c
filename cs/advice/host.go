package advice

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"

	"pstorage/cs/smart"
)

// Host is a machine, as far as advice needs it.
type Host struct {
	sysBlock string
	// devices returns the folders in sysfs of the devices that have a path's file system, and the
	// names of the whole disks below them.
	devices func(path string) (devices, disks []string)
	// mountOptions returns the options of the file system that has a path.
	mountOptions func(path string) []string
	// flushTime returns how long a flush in a folder takes; 0: not known.
	flushTime func(dir string) time.Duration
}

// ThisHost returns the machine that the program runs on.
func ThisHost() Host { return Host{"/sys/block", smart.Below, mountOptions, flushTime} }

func attribute(parts ...string) string {
	text, _ := os.ReadFile(filepath.Join(parts...))
	return strings.TrimSpace(string(text))
}

func number(parts ...string) int64 {
	n, _ := strconv.ParseInt(attribute(parts...), 10, 64)
	return n
}

func (h Host) disks(path string) []string {
	_, disks := h.devices(path)
	return disks
}

// bus returns the path in sysfs of the hardware that a disk is; empty: the kernel emulates it.
func (h Host) bus(disk string) string {
	path, _ := filepath.EvalSymlinks(filepath.Join(h.sysBlock, disk, "device"))
	return path
}

// rotates reports whether a disk is known to rotate. Virtual disks say that they do, whatever is
// behind them.
func (h Host) rotates(disk string) bool {
	bus := h.bus(disk)
	virtual := bus == "" || slices.ContainsFunc([]string{"/virtio", "/vbd-", "/VMBUS"}, func(part string) bool { return strings.Contains(bus, part) })
	return !virtual && attribute(h.sysBlock, disk, "queue/rotational") == "1"
}

var pciAddress = regexp.MustCompile(`/([0-9a-f]{4,}:[0-9a-f]{2}:[0-9a-f]{2}\.[0-7])`)

// controller returns the PCI address of the controller that a disk is attached to; empty: none.
func (h Host) controller(disk string) string {
	all := pciAddress.FindAllStringSubmatch(h.bus(disk), -1)
	if len(all) == 0 {
		return ""
	}
	return all[len(all)-1][1]
}

func mountOptions(path string) []string {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil
	}
	above, _ := mountinfo.GetMounts(mountinfo.ParentsFilter(path))
	var nearest mountinfo.Info
	for _, m := range above {
		if len(m.Mountpoint) >= len(nearest.Mountpoint) && strings.HasPrefix(path+"/", strings.TrimSuffix(m.Mountpoint, "/")+"/") {
			nearest = *m
		}
	}
	return strings.Split(nearest.VFSOptions, ",")
}
