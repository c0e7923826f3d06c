package drive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"pstorage/cs/luks"
)

// mountFlags are those of a chunk server's disk, and mountOptions the same for /etc/fstab. A host
// has to start although one of these disks is dead.
const (
	mountFlags   = unix.MS_NOATIME | unix.MS_NODEV | unix.MS_NOSUID
	mountOptions = "noatime,nodev,nosuid,nofail"
)

// Mount is a mounted file system.
type Mount struct {
	Dir    string
	Device string // its device file
	Whole  bool   // the root of the file system is mounted, not a folder in it
}

// Mounts returns the mounts of the disk and its partitions in this namespace, also those through
// our own encryption.
func (d Disk) Mounts() (mounts []Mount, err error) {
	nodes := map[string]string{}
	for _, dir := range d.devices() {
		nodes[attribute(dir, "dev")] = node(filepath.Base(dir))
	}
	for _, m := range d.mappings() {
		nodes[m.attribute("dev")] = m.below
	}
	all, err := mountinfo.GetMounts(nil)
	for _, m := range all {
		if path, ours := nodes[deviceNumber(m.Major, m.Minor)]; ours {
			mounts = append(mounts, Mount{m.Mountpoint, path, m.Root == "/"})
		}
	}
	return mounts, err
}

// MountedAt returns where the whole of a volume is mounted; empty: nowhere.
func (d Disk) MountedAt(v Volume) (string, error) {
	device := d.Path()
	if v.Number > 0 {
		device = d.nodeOf(v)
	}
	mounts, err := d.Mounts()
	if i := slices.IndexFunc(mounts, func(m Mount) bool { return m.Whole && m.Device == device }); i >= 0 {
		return mounts[i].Dir, nil
	}
	return "", err
}

// MountState says whether something is mounted at a folder, which is absolute and without links,
// and whether the disk of that is still present. It does not touch the file system.
func MountState(dir string) (mounted, present bool, err error) {
	found, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != dir, false })
	if err != nil || len(found) == 0 {
		return false, false, err
	}
	top := found[len(found)-1]
	if top.Major == 0 {
		return true, true, nil // it has no disk that could be missing
	}
	disks, err := List()
	for _, d := range slices.DeleteFunc(disks, Disk.isMapping) { // a mapping outlasts its disk
		devices := d.devices()
		for _, m := range d.mappings() {
			devices = append(devices, m.dir())
		}
		if slices.ContainsFunc(devices, func(dir string) bool { return attribute(dir, "dev") == deviceNumber(top.Major, top.Minor) }) {
			return true, true, nil
		}
	}
	return true, false, err
}

// CheckMountPoint fails if something is mounted at a folder, or if it has files that a mount would
// hide. It need not exist.
func CheckMountPoint(dir string) error {
	mounted, err := mountinfo.Mounted(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if mounted {
		return fmt.Errorf("%s is %w: it is already a mount point", dir, ErrInUse)
	}
	entries, err := os.ReadDir(dir)
	if len(entries) > 0 {
		return fmt.Errorf("%s is %w: it is not empty", dir, ErrInUse)
	}
	return err
}

// Mount mounts a volume at a directory, which is created. The directory is made immutable first, if
// its file system supports that, so that a missing disk cannot fill the system disk.
func (c *Claim) Mount(ctx context.Context, v Volume, dir string) error {
	device, err := c.device(ctx, v)
	if err != nil {
		return err
	}
	return c.mountDevice(ctx, v, device, dir)
}

func (c *Claim) mountDevice(ctx context.Context, v Volume, device, dir string) error {
	if err := CheckMountPoint(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	setImmutable(dir, true)
	c.admit()
	if err := c.open(ctx, v, device, dir); err != nil {
		return errors.Join(err, RemoveMountPoint(dir))
	}
	return nil
}

// open mounts a volume, which it unlocks first if necessary.
func (c *Claim) open(ctx context.Context, v Volume, device, dir string) (err error) {
	filesystem := v.Type
	if v.Encrypted() {
		if device, filesystem, err = c.unlock(ctx, luks.Device{Path: device, UUID: v.UUID}); err != nil {
			return err
		}
	}
	if err := c.mount(ctx, device, filesystem, dir); err != nil {
		if !errors.Is(err, ErrNotOwned) {
			err = fmt.Errorf("cannot mount %s at %s: %w", device, dir, err)
		}
		return errors.Join(err, CloseVolume(ctx, v.UUID))
	}
	return nil
}

// repaired is the exit code of e2fsck for errors that it has corrected.
const repaired = 1

func (c *Claim) mount(ctx context.Context, device, filesystem, dir string) (err error) {
	var last Owner
	if c.Owner.ID != "" {
		if last, err = c.checkOwner(device, filesystem); err != nil {
			return err
		}
	}
	if err := c.reserveIfOurs(ctx); err != nil {
		return err
	}
	if c.Check && filesystem == "ext4" {
		if _, err := run(ctx, "", "e2fsck", "-p", device); err != nil && !endedWith(err, repaired) {
			return err
		}
	}
	if last != c.Owner {
		if err := c.recordOwner(device, filesystem); err != nil {
			return err
		}
	}
	if err := c.reserveIfOurs(ctx); err != nil { // the check may have taken long
		return err
	}
	if err := unix.Mount(device, dir, filesystem, mountFlags, ""); err != nil {
		return err
	}
	showMounted(dir)
	return nil
}

// showMounted commits a change, because XFS looks unmounted to other hosts until its first one. A
// file system that fails to do so is of no use to a server either, which reports that.
func showMounted(dir string) {
	if root, err := os.Open(dir); err == nil {
		_, _ = os.Chtimes(dir, time.Time{}, time.Now()), root.Sync()
		root.Close()
	}
}

// Unmount unmounts what is mounted at a directory, if anything is.
func Unmount(dir string) error {
	mounted, _, err := MountState(dir)
	if err == nil && mounted {
		err = unix.Unmount(dir, unix.UMOUNT_NOFOLLOW)
	}
	// Systemd unmounts what it knows to be gone, and may have been faster.
	if err != nil && !errors.Is(err, unix.EINVAL) {
		return fmt.Errorf("cannot unmount %s: %w", dir, err)
	}
	return nil
}

// RemoveMountPoint removes the folder that Mount has created. Nothing may be mounted there.
func RemoveMountPoint(dir string) error {
	setImmutable(dir, false)
	if err := unix.Rmdir(dir); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("cannot remove %s: %w", dir, err)
	}
	return nil
}

// immutableFlag is FS_IMMUTABLE_FL (ioctl_iflags(2)).
const immutableFlag = 0x10

// setImmutable does what it can: not all file systems have the flag, and it is a second defence.
func setImmutable(dir string, on bool) {
	folder, err := os.Open(dir)
	if err != nil {
		return
	}
	defer folder.Close()
	flags, err := unix.IoctlGetUint32(int(folder.Fd()), unix.FS_IOC_GETFLAGS)
	if err != nil {
		return
	}
	if flags &^= immutableFlag; on {
		flags |= immutableFlag
	}
	_ = unix.IoctlSetPointerInt(int(folder.Fd()), unix.FS_IOC_SETFLAGS, int(flags))
}

// IsEmpty reports whether the root of a file system has nothing but what mkfs makes.
func IsEmpty(dir string) (bool, error) {
	entries, err := os.ReadDir(dir)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != "lost+found" }), err
}
