package csi

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// mountAt returns the topmost mount at a path, or nil. It does not access that mount, whose device
// may hang or have failed.
func mountAt(path string) (*mountinfo.Info, error) {
	path, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	parent, err := filepath.EvalSymlinks(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	path = filepath.Join(parent, filepath.Base(path))
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != path, false })
	if err != nil || len(mounts) == 0 {
		return nil, err
	}
	return mounts[len(mounts)-1], nil
}

// deviceNumber returns the number of the block device at a path, or 0.
func deviceNumber(path string) uint64 {
	var s unix.Stat_t
	if unix.Stat(path, &s) != nil || s.Mode&unix.S_IFMT != unix.S_IFBLK {
		return 0
	}
	return s.Rdev
}

func deviceOf(m *mountinfo.Info) uint64 { return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) }

// isMountOf reports whether a mount is of the file system on a device.
func isMountOf(m *mountinfo.Info, device string) bool { return deviceOf(m) == deviceNumber(device) }

func isMountedAt(path, device string) bool {
	m, _ := mountAt(path)
	return m != nil && isMountOf(m, device)
}

// isNodeOf reports whether a path is a device itself.
func isNodeOf(path, device string) bool {
	number := deviceNumber(device)
	return number != 0 && number == deviceNumber(path)
}

func isReadOnly(m *mountinfo.Info) bool { return slices.Contains(strings.Split(m.Options, ","), "ro") }

func isReadOnlyAt(path string) bool {
	m, _ := mountAt(path)
	return m != nil && isReadOnly(m)
}

// usesOf returns where a device is mounted or bound, apart from the given paths.
func usesOf(device string, except ...string) (paths []string, _ error) {
	mounts, err := mountinfo.GetMounts(nil)
	number, view := deviceNumber(device), findView(device)
	for _, m := range mounts {
		bound := slices.ContainsFunc([]string{device, view}, func(d string) bool { return filepath.Base(m.Root) == filepath.Base(d) && isNodeOf(m.Mountpoint, d) })
		if (bound || deviceOf(m) == number) && !slices.ContainsFunc(except, func(path string) bool { return samePlace(path, m.Mountpoint) }) {
			paths = append(paths, m.Mountpoint)
		}
	}
	return paths, err
}

// samePlace reports whether two paths name the same directory entry. A container can see a host's
// directory at several paths.
func samePlace(a, b string) bool {
	if a = filepath.Clean(a); filepath.Base(a) != filepath.Base(b) {
		return false
	}
	parentA, errA := os.Stat(filepath.Dir(a))
	parentB, errB := os.Stat(filepath.Dir(b))
	return errA == nil && errB == nil && os.SameFile(parentA, parentB)
}

// mountFlags are the options that the kernel takes as flags. Each sets and clears some.
var mountFlags = map[string]struct{ set, clear uintptr }{
	"defaults": {}, "_netdev": {}, "nofail": {},
	"ro": {set: unix.MS_RDONLY}, "rw": {clear: unix.MS_RDONLY},
	"nosuid": {set: unix.MS_NOSUID}, "suid": {clear: unix.MS_NOSUID},
	"nodev": {set: unix.MS_NODEV}, "dev": {clear: unix.MS_NODEV},
	"noexec": {set: unix.MS_NOEXEC}, "exec": {clear: unix.MS_NOEXEC},
	"sync": {set: unix.MS_SYNCHRONOUS}, "async": {clear: unix.MS_SYNCHRONOUS}, "dirsync": {set: unix.MS_DIRSYNC},
	"noatime": {set: unix.MS_NOATIME}, "atime": {clear: unix.MS_NOATIME},
	"nodiratime": {set: unix.MS_NODIRATIME}, "diratime": {clear: unix.MS_NODIRATIME},
	"relatime": {set: unix.MS_RELATIME}, "norelatime": {clear: unix.MS_RELATIME}, "strictatime": {set: unix.MS_STRICTATIME},
	"lazytime": {set: unix.MS_LAZYTIME}, "nolazytime": {clear: unix.MS_LAZYTIME},
}

// parseOptions splits the options of mount(8) into flags and the options of the file system.
func parseOptions(options []string) (flags uintptr, data []string) {
	for option := range strings.SplitSeq(strings.Join(options, ","), ",") {
		if f, generic := mountFlags[option]; generic {
			flags = flags&^f.clear | f.set
		} else if option != "" {
			data = append(data, option)
		}
	}
	return flags, data
}

// mount mounts a file system with options as mount(8) takes them.
func mount(device, path, fsType string, options []string) error {
	flags, data := parseOptions(options)
	return unix.Mount(device, path, fsType, flags, strings.Join(data, ","))
}

// bind makes a file or directory visible at another path.
func bind(source, target string, readOnly bool) (err error) {
	if readOnly {
		err = bindReadOnly(source, target)
	} else {
		err = unix.Mount(source, target, "", unix.MS_BIND, "")
	}
	if err != nil {
		return &os.LinkError{Op: "bind", Old: source, New: target, Err: err}
	}
	return nil
}

// bindReadOnly sets the mode before it attaches the mount. A later change would not propagate from
// the driver's container to the host, and a crash could leave the mount writable.
func bindReadOnly(source, target string) error {
	tree, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return err
	}
	defer unix.Close(tree)
	modeErr := unix.MountSetattr(tree, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	if modeErr != nil && !errors.Is(modeErr, unix.ENOSYS) {
		return modeErr
	}
	if err := unix.MoveMount(tree, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil || modeErr == nil {
		return err
	}
	var s unix.Statfs_t // Linux 5.10 and 5.11 can only remount, which resets the other flags
	if err = unix.Statfs(target, &s); err == nil {
		kept := uintptr(s.Flags) & (unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC)
		err = unix.Mount("", target, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_RDONLY|kept, "")
	}
	if err != nil {
		return errors.Join(err, unix.Unmount(target, unix.MNT_DETACH))
	}
	return nil
}

// busyTimeout is how long unmount waits for brief uses, such as the collection of statistics.
const busyTimeout = 5 * time.Second

// unmount removes all mounts at a path.
func unmount(path string) error {
	for began := time.Now(); ; {
		m, err := mountAt(path)
		if m == nil {
			return err
		}
		if err := unmountTree(m); errors.Is(err, unix.EBUSY) && time.Since(began) < busyTimeout {
			time.Sleep(busyTimeout / 100)
		} else if err != nil {
			return &fs.PathError{Op: "unmount", Path: path, Err: err}
		}
	}
}

// unmountTree removes a mount with any that a pod has left below it. Those become private first, or
// the unmount would propagate to the directories that they were bound from. Their copies in other
// namespaces end when the mount point is removed.
func unmountTree(m *mountinfo.Info) error {
	below, err := mountinfo.GetMounts(func(other *mountinfo.Info) (skip, stop bool) { return other.Parent != m.ID, false })
	if err != nil || len(below) == 0 {
		return unix.Unmount(m.Mountpoint, unix.UMOUNT_NOFOLLOW)
	}
	if err := unix.Mount("", m.Mountpoint, "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return err
	}
	return unix.Unmount(m.Mountpoint, unix.UMOUNT_NOFOLLOW|unix.MNT_DETACH)
}
