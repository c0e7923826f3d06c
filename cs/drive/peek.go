package drive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/cs/luks"
)

// loopTries bounds how often other programs may take the free loop device first.
const loopTries = 100

// noReplay has the mount option that leaves the journal alone, for each file system that can hold
// a server. Ext2 has no journal.
var noReplay = map[string][]string{
	"ext2": nil, "ext3": {"norecovery"}, "ext4": {"norecovery"}, "xfs": {"norecovery"}, "btrfs": {"rescue=nologreplay"},
}

// Inspectable reports whether the volume is a file system that Peek can show.
func (v Volume) Inspectable() bool {
	_, known := noReplay[v.Type]
	return known
}

// Peek calls f with a directory that shows a file system. Not a byte of the disk changes. So the
// journal is not replayed, and the latest changes before a crash may not be seen.
func (c *Claim) Peek(v Volume, f func(dir string) error) error {
	return look(c.Disk.Path(), v, f, noReplay[v.Type]...)
}

// Inspect is Peek for a volume that may be encrypted with c.Keys. It also reports whether the file
// system is known to be unmounted. If it is not, its last host has crashed or still has it mounted.
func (c *Claim) Inspect(ctx context.Context, v Volume, f func(dir string) error) (clean bool, err error) {
	path := c.Disk.Path()
	if v.Encrypted() {
		header := luks.Device{UUID: v.UUID}
		if header.Path, err = c.device(ctx, v); err != nil {
			return false, err
		}
		if _, err := header.Find(ctx, c.Keys); err != nil {
			return false, err
		}
		c.admit()
		defer func() { err = errors.Join(err, CloseVolume(context.WithoutCancel(ctx), header.UUID), c.exclude()) }()
		v = Volume{}
		if path, v.Type, err = c.unlock(ctx, header); err != nil {
			return false, err
		}
	}
	if !v.Inspectable() {
		return false, fmt.Errorf("cannot read a volume of type %q", v.Type)
	}
	return isClean(path, v), look(path, v, f, noReplay[v.Type]...)
}

// Fields of the superblock of ext2, ext3 and ext4 (Linux, Documentation/filesystems/ext4).
const (
	extSuperblock = 1024
	extState      = 0x3a // bit 0: cleanly unmounted; stays set if there is a journal
	extIncompat   = 0x60 // bit 2: the journal needs recovery, as it does while it is mounted
)

func isClean(path string, v Volume) bool {
	switch v.Type {
	case "btrfs": // it does not record whether it is mounted
		return false
	case "xfs": // a read-only device cannot be mounted unless its log ends with an unmount
		return look(path, v, func(string) error { return nil }) == nil
	}
	disk, err := os.Open(path)
	if err != nil {
		return false
	}
	defer disk.Close()
	super := make([]byte, extIncompat+1)
	_, err = disk.ReadAt(super, v.Start+extSuperblock)
	return err == nil && super[extState]&1 != 0 && super[extIncompat]&4 == 0
}

// look mounts a volume through a read-only loop device. Mount options alone would not do: ext4
// removes orphaned files from any device that it can write to. The mount is not attached anywhere
// (fsmount(2)), so no other process sees it, and it ends with this one, however that ends.
func look(path string, v Volume, f func(dir string) error, options ...string) error {
	view, err := readOnlyView(path, v)
	if err != nil {
		return fmt.Errorf("cannot set up a read-only loop device for %s: %w", path, err)
	}
	defer view.Close()
	options = slices.Concat(options, []string{"ro"})
	if v.Type == "xfs" {
		options = append(options, "nouuid") // a copy of it may be mounted
	}
	mount, err := mountDetached(view.Name(), v.Type, options, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return fmt.Errorf("cannot mount %s read-only: %w", path, err)
	}
	return errors.Join(f(descriptorPath(mount)), unix.Close(mount))
}

func descriptorPath(fd int) string { return fmt.Sprint("/proc/self/fd/", fd) }

// readOnlyView returns a loop device that shows a volume, until it is closed.
func readOnlyView(path string, v Volume) (*os.File, error) {
	disk, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer disk.Close()
	control, err := openLoopControl()
	if err != nil {
		return nil, err
	}
	defer control.Close()
	config := unix.LoopConfig{Fd: uint32(disk.Fd()), Info: unix.LoopInfo64{
		Offset: uint64(v.Start), Sizelimit: uint64(v.Size), Flags: unix.LO_FLAGS_READ_ONLY | unix.LO_FLAGS_AUTOCLEAR,
	}}
	for range loopTries {
		number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
		if err != nil {
			return nil, err
		}
		path := fmt.Sprint("/dev/loop", number)
		_ = ensureNode(path) // Open reports the failure
		view, err := os.Open(path)
		if err == nil {
			if err = unix.IoctlLoopConfigure(int(view.Fd()), &config); err == nil {
				return view, nil
			}
			view.Close()
		}
		if !errors.Is(err, unix.EBUSY) && !errors.Is(err, unix.ENXIO) {
			return nil, err
		}
	}
	return nil, errors.New("other processes took every free loop device")
}

// openLoopControl loads the kernel's module first, on a host that has no file to do that on demand.
func openLoopControl() (*os.File, error) {
	const path = "/dev/loop-control"
	if _, err := os.Stat(path); err != nil {
		if _, err := run(context.Background(), "", "modprobe", "loop"); err != nil {
			return nil, fmt.Errorf("cannot open %s: %w", path, err)
		}
	}
	return os.Open(path)
}

func mountDetached(device, filesystem string, options []string, attributes int) (mount int, err error) {
	config, err := unix.Fsopen(filesystem, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(config)
	if err := unix.FsconfigSetString(config, "source", device); err != nil {
		return 0, err
	}
	for _, option := range options {
		if name, value, found := strings.Cut(option, "="); found {
			err = unix.FsconfigSetString(config, name, value)
		} else {
			err = unix.FsconfigSetFlag(config, option)
		}
		if err != nil {
			return 0, err
		}
	}
	if err := unix.FsconfigCreate(config); err != nil {
		return 0, err
	}
	return unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, attributes|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
}
