package csi

import (
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// A read-only mount of a device node does not prevent writes to the device. So a writable device is
// published read-only through a view, which is a read-only loop device on top of it. A device has
// at most one view, which lasts until the volume is unstaged.

// findView returns the path of a device's view, or "" if it has none.
func findView(device string) string {
	loops, _ := filepath.Glob("/sys/block/loop*/loop") // the pattern is valid
	for _, loop := range loops {
		backing, _ := os.ReadFile(filepath.Join(loop, "backing_file")) // it may have been detached meanwhile
		readOnly, _ := os.ReadFile(filepath.Join(filepath.Dir(loop), "ro"))
		view := "/dev/" + filepath.Base(filepath.Dir(loop))
		if device != "" && strings.TrimSpace(string(readOnly)) == "1" && isBackedBy(view, strings.TrimSpace(string(backing)), device) {
			return view
		}
	}
	return ""
}

// isBackedBy reports whether a loop device, whose backing file has the given path, is on a device.
// That path loses its directory when the container that has set up the loop device ends.
func isBackedBy(loop, backing, device string) bool {
	if backing == device {
		return true
	}
	if filepath.Base(backing) != filepath.Base(device) { // the ioctl can hang on an unrelated file
		return false
	}
	fd, err := unix.Open(loop, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return false
	}
	defer unix.Close(fd)
	info, err := unix.IoctlLoopGetStatus64(fd)
	return err == nil && info.Rdevice != 0 && info.Rdevice == deviceNumber(device)
}

// readOnlyView returns the view of a device, which it creates if necessary.
func (n *node) readOnlyView(device string) (string, error) {
	if view := findView(device); view != "" {
		return view, nil
	}
	return n.run("losetup", "--find", "--show", "--read-only", "--direct-io=on", device)
}

func (n *node) growView(device string) error   { return n.changeView(device, "--set-capacity") }
func (n *node) removeView(device string) error { return n.changeView(device, "--detach") }

func (n *node) changeView(device, option string) (err error) {
	if view := findView(device); view != "" {
		_, err = n.run("losetup", option, view)
	}
	return err
}
