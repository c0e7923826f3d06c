package drive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// ErrAbsent means that no attached disk has a volume.
var ErrAbsent = errors.New("the disk is not attached")

// Volume returns the volume with a UUID.
func (c Content) Volume(uuid string) (Volume, bool) {
	if i := slices.IndexFunc(c.Volumes, func(v Volume) bool { return v.UUID == uuid }); i >= 0 {
		return c.Volumes[i], true
	}
	return Volume{}, false
}

// Locate returns the volume with a UUID, and its disk. dir is where it may be mounted already.
func Locate(ctx context.Context, uuid, dir string) (Disk, Volume, error) {
	for _, d := range candidates(uuid, dir) {
		content, _ := d.Probe(ctx) // an unreadable disk does not hide the others
		if v, found := content.Volume(uuid); found {
			return d, v, nil
		}
	}
	return "", Volume{}, errors.Join(ctx.Err(), fmt.Errorf("%w (UUID %s)", ErrAbsent, uuid))
}

// candidates returns the disks that may have a volume. Only a host without udev reads all of its
// unused disks, since any of them may hang.
func candidates(uuid, dir string) []Disk {
	if d := MountedDisk(dir); d != "" {
		return []Disk{d}
	}
	all, _ := List()
	_, noUdev := os.Stat("/run/udev/control")
	target, _ := filepath.EvalSymlinks("/dev/disk/by-uuid/" + uuid)
	return slices.DeleteFunc(all, func(d Disk) bool {
		if noUdev == nil {
			return !slices.ContainsFunc(d.devices(), func(dir string) bool { return node(filepath.Base(dir)) == target })
		}
		mounts, _ := d.Mounts()
		_, err := os.Stat(d.Path())
		return err != nil || len(mounts) > 0 || d.isMapping()
	})
}

// MountedDisk returns the attached disk that is mounted at a directory; empty: none.
func MountedDisk(dir string) Disk {
	all, _ := List()
	for _, d := range all {
		mounts, _ := d.Mounts()
		if !d.isMapping() && slices.ContainsFunc(mounts, func(m Mount) bool { return m.Dir == dir }) {
			return d
		}
	}
	return ""
}

// Rotational reports whether the disk has moving parts, or claims to.
func (d Disk) Rotational() bool { return d.attribute("queue/rotational") == "1" }

// ensureNode creates the file of a device that this process has just added to the kernel. In a
// container, nothing else does, and a file from an earlier partition may have another number.
func ensureNode(path string) error {
	var major, minor uint32
	name := strings.ReplaceAll(strings.TrimPrefix(path, "/dev/"), "/", "!")
	if _, err := fmt.Sscanf(attribute("/sys/class/block", name, "dev"), "%d:%d", &major, &minor); err != nil {
		return fmt.Errorf("%s: %w", path, unix.ENXIO)
	}
	var st unix.Stat_t
	number := unix.Mkdev(major, minor)
	if unix.Stat(path, &st) == nil {
		if st.Mode&unix.S_IFMT != unix.S_IFBLK || uint64(st.Rdev) == number {
			return nil
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	if err := unix.Mknod(path, unix.S_IFBLK|0o600, int(number)); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("cannot create %s: %w", path, err)
	}
	return nil
}
