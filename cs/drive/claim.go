package drive

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/cs/luks"
	"pstorage/internal/lockfile"
)

const (
	// lockTimeout is how long a claim waits for udev, which locks a disk while it examines it.
	lockTimeout = 10 * time.Second
)

// Claim is a disk that nobody else uses, until Release.
type Claim struct {
	Disk    Disk
	Content Content
	Keys    luks.Ring // with which Mount opens an encrypted volume
	Check   bool      // Mount first checks an ext4 file system, as the boot does for /etc/fstab
	Owner   Owner     // that Mount records on the file system; zero: none
	OwnOnly bool      // Mount fails with ErrNotOwned if the file system may be another owner's

	lock      *os.File
	exclusive *os.File // keeps mounts and other devices off the disk; nil while a partition is worked on
	marks     marks
}

// Claim takes the disk for this process and inspects it. It returns ErrInUse, with the users, if
// the disk is in use.
func (d Disk) Claim(ctx context.Context) (*Claim, error) {
	c := &Claim{Disk: d}
	if err := c.take(ctx); err != nil {
		c.Release()
		return nil, err
	}
	return c, nil
}

func (c *Claim) take(ctx context.Context) (err error) {
	c.Disk.closeIdle(ctx)
	if users := c.Disk.Users(); len(users) > 0 {
		return c.inUse(strings.Join(users, "; "))
	}
	if c.lock, err = os.Open(c.Disk.Path()); err != nil {
		return err
	}
	if err := cmp.Or(ctx.Err(), lockfile.Await(ctx, c.lock, lockTimeout)); errors.Is(err, lockfile.ErrHeld) {
		return errors.Join(ctx.Err(), c.inUse("another process has locked it"))
	} else if err != nil {
		return err
	}
	if err := c.exclude(); err != nil {
		return err
	}
	return c.Refresh(ctx)
}

// Refresh reads the content again. Prepare and Mount fail with ErrInUse if another host has
// formatted or mounted a shared disk since.
func (c *Claim) Refresh(ctx context.Context) error {
	if err := c.marks.sight(c.Disk); err != nil {
		return err
	}
	// The kernel may have cached what the disk had before it was written through a partition.
	if err := unix.IoctlSetInt(int(c.lock.Fd()), unix.BLKFLSBUF, 0); err != nil {
		return fmt.Errorf("cannot drop the page cache of %s: %w", c.Disk.Path(), err)
	}
	return c.inspect(ctx)
}

func (c *Claim) inUse(how string) error {
	return fmt.Errorf("%s is %w: %s", c.Disk.Path(), ErrInUse, how)
}

// exclude opens the disk exclusively. It does so for reading only: when a disk that was open for
// writing is closed, udev has the kernel read its table again.
func (c *Claim) exclude() (err error) {
	c.exclusive, err = os.OpenFile(c.Disk.Path(), os.O_RDONLY|os.O_EXCL, 0)
	if errors.Is(err, unix.EBUSY) {
		return c.inUse("the kernel has it open exclusively, possibly for a mount in a container or for a ZFS or Btrfs pool")
	}
	return err
}

// admit ends the exclusive use, so that a partition can be formatted or mounted.
func (c *Claim) admit() {
	if c.exclusive != nil {
		c.exclusive.Close() // nothing was written to it
		c.exclusive = nil
	}
}

// Release lets others use the disk.
func (c *Claim) Release() {
	c.marks.release()
	c.admit()
	if c.lock != nil {
		c.lock.Close() // nothing was written to it
		c.lock = nil
	}
}

func (c *Claim) inspect(ctx context.Context) (err error) {
	if c.Content, err = c.Disk.Probe(ctx); err != nil {
		return err
	}
	if len(c.Content.Volumes) == 0 {
		blank, err := isBlank(c.exclusive, c.Disk.Size())
		c.Content.Unknown = !blank
		return err
	}
	return c.findUnfinished()
}

// findUnfinished sets Content.Unfinished. The partition's name survives any later use of it.
func (c *Claim) findUnfinished() error {
	volumes := slices.DeleteFunc(slices.Clone(c.Content.Volumes), func(v Volume) bool { return v.kind == biosBoot })
	if len(volumes) != 1 || !volumes[0].NamedUnfinished() {
		return nil
	}
	unused, err := c.isUnused(volumes[0])
	if unused {
		c.Content.Unfinished = strings.TrimSuffix(volumes[0].Name, unfinishedSuffix)
	}
	return err
}

// isUnused reports whether an unfinished partition is still as Prepare has left it.
func (c *Claim) isUnused(v Volume) (unused bool, err error) {
	if v.Type == "" {
		return true, nil
	}
	if v.Encrypted() {
		return strings.HasPrefix(v.Label, PlainName), nil // nothing of ours mounts it while it is unfinished
	}
	if CheckFilesystem(v.Type) != nil || !strings.HasPrefix(v.Label, PlainName) {
		return false, nil
	}
	err = look(c.Disk.Path(), v, func(dir string) (err error) {
		unused, err = IsEmpty(dir)
		return err
	})
	switch {
	case errors.Is(err, unix.EUCLEAN), errors.Is(err, unix.EINVAL):
		return true, nil // mkfs has not come to its end
	case errors.Is(err, unix.EROFS):
		return false, nil // its journal has changes, so it has been mounted
	}
	return unused, err
}

// device returns the device file of a volume. The kernel is told of a partition if it does not know
// it.
func (c *Claim) device(ctx context.Context, v Volume) (string, error) {
	if v.Number == 0 {
		return c.Disk.Path(), nil
	}
	if path := c.Disk.nodeOf(v); path != "" {
		return path, ensureNode(path)
	}
	if err := c.forgetPartitions(ctx); err != nil {
		return "", err
	}
	if _, err := run(ctx, "", "partx", "--add", c.Disk.Path()); err != nil {
		return "", err
	}
	if path := c.Disk.nodeOf(v); path != "" {
		return path, ensureNode(path)
	}
	return "", fmt.Errorf("the kernel did not detect partition %d of %s", v.Number, c.Disk.Path())
}

// forgetPartitions removes the disk's partitions from the kernel, not from the disk.
func (c *Claim) forgetPartitions(ctx context.Context) error {
	if len(c.Disk.devices()) == 1 {
		return nil
	}
	_, err := run(ctx, "", "partx", "--delete", c.Disk.Path())
	return err
}
