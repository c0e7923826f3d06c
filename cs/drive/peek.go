package drive

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// loopTries bounds how often other programs may take the free loop device first.
const loopTries = 100

// Peek calls f with a folder that shows a volume of ext4 or XFS. Not a byte of the disk changes. So
// the journal is not replayed, and the latest changes before a crash may not be seen.
func (c *Claim) Peek(v Volume, f func(dir string) error) error { return c.look(v, f, "norecovery") }

// look mounts a volume through a read-only loop device. Mount options alone would not do: ext4
// removes orphaned files from any device that it can write to. The mount is not attached anywhere
// (fsmount(2)), so no other process sees it, and it ends with this one, however that ends.
func (c *Claim) look(v Volume, f func(dir string) error, options ...string) error {
	view, err := readOnlyView(c.Disk.Path(), v)
	if err != nil {
		return fmt.Errorf("cannot set up a read-only loop device for %s: %w", c.Disk.Path(), err)
	}
	defer view.Close()
	if v.Type == "xfs" {
		options = append(options, "nouuid") // a copy of it may be mounted
	}
	mount, err := mountDetached(view.Name(), v.Type, append(options, "ro"))
	if err != nil {
		return fmt.Errorf("cannot mount %s read-only: %w", c.Disk.Path(), err)
	}
	return errors.Join(f(fmt.Sprintf("/proc/self/fd/%d", mount)), unix.Close(mount))
}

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

func mountDetached(device, filesystem string, options []string) (mount int, err error) {
	config, err := unix.Fsopen(filesystem, unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(config)
	if err := unix.FsconfigSetString(config, "source", device); err != nil {
		return 0, err
	}
	for _, option := range options {
		if err := unix.FsconfigSetFlag(config, option); err != nil {
			return 0, err
		}
	}
	if err := unix.FsconfigCreate(config); err != nil {
		return 0, err
	}
	return unix.Fsmount(config, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY|unix.MOUNT_ATTR_NODEV|unix.MOUNT_ATTR_NOEXEC)
}
