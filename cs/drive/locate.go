package drive

import (
	"cmp"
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
		content, _ := d.signatures(ctx) // an unreadable disk does not hide the others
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
	udev := hasUdev()
	target, _ := filepath.EvalSymlinks("/dev/disk/by-uuid/" + uuid)
	return slices.DeleteFunc(all, func(d Disk) bool {
		if udev {
			return !slices.ContainsFunc(d.devices(), func(dir string) bool { return node(filepath.Base(dir)) == target })
		}
		mounts, _ := d.Mounts()
		_, err := os.Stat(d.Path())
		return err != nil || len(mounts) > 0 || d.isMapping()
	})
}

const udevDir = "/run/udev"

func hasUdev() bool {
	_, err := os.Stat(filepath.Join(udevDir, "control"))
	return err == nil
}

// Clone returns another unused disk that has a volume with a UUID, as a snapshot of a LUN has;
// empty: there is none. A second path to this disk is no clone.
func (d Disk) Clone(ctx context.Context, uuid string) Disk {
	all, _ := List()
	return d.CloneAmong(ctx, uuid, all)
}

// CloneAmong is Clone, but considers only some disks.
func (d Disk) CloneAmong(ctx context.Context, uuid string, disks []Disk) Disk {
	udev := hasUdev()
	for _, other := range disks {
		if other == d || other.isMapping() || d.hasPath(other) || udev && !other.recordedIn(udevDir, uuid) || other.IsHeld() {
			continue
		}
		content, _ := other.signatures(ctx) // an unreadable disk cannot be mounted by mistake
		if _, found := content.Volume(uuid); found {
			return other
		}
	}
	return ""
}

// hasPath reports whether another device is known to lead to the same disk.
func (d Disk) hasPath(other Disk) bool {
	identity := func(d Disk) string { return cmp.Or(d.worldWideName(), d.attribute("loop/backing_file")) }
	return identity(d) != "" && identity(d) == identity(other)
}

// IsHeld reports whether the disk is mounted, or part of another device such as a multipath map.
func (d Disk) IsHeld() bool {
	mounts, _ := d.Mounts()
	return len(mounts) > 0 || slices.ContainsFunc(d.devices(), func(dir string) bool {
		holders, _ := os.ReadDir(filepath.Join(dir, "holders"))
		return len(holders) > 0
	})
}

// recordedIn reports whether udev's database has a UUID for the disk. The link in /dev/disk/by-uuid
// leads to only one of the disks that have it.
func (d Disk) recordedIn(udev, uuid string) bool {
	return slices.ContainsFunc(d.devices(), func(dir string) bool {
		record := attribute(udev, "data", "b"+attribute(dir, "dev"))
		return slices.Contains(strings.Split(record, "\n"), "E:ID_FS_UUID="+uuid)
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
