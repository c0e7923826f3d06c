package drive

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sys/unix"
)

// Peek calls f with a folder that shows a volume of ext4 or XFS, for reading. Its journal is not
// replayed, so the latest changes before a crash may not be seen.
func (c *Claim) Peek(ctx context.Context, v Volume, f func(dir string) error) error {
	return c.look(ctx, v, f, "ro", "norecovery")
}

// look mounts a volume without attaching it anywhere (fsmount(2)). So no other process sees the
// mount, and it ends with this one, however that ends.
func (c *Claim) look(ctx context.Context, v Volume, f func(dir string) error, options ...string) error {
	device, err := c.device(ctx, v)
	if err != nil {
		return err
	}
	c.admit()
	mount, err := mountDetached(device, v.Type, options)
	if err != nil {
		return fmt.Errorf("mounting %s for reading: %w", device, err)
	}
	return errors.Join(f(fmt.Sprintf("/proc/self/fd/%d", mount)), unix.Close(mount))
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
