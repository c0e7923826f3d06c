package drive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"unsafe"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"pstorage/cs/luks"
	"pstorage/internal/gate"
)

// Names of partitions, and labels of their file systems. Part of the format.
const (
	// PlainName marks a disk that the administrator mounts.
	PlainName = "pstorage"
	// HotplugName marks a disk that hotplugd mounts.
	HotplugName = "pstorage-hotplug"

	unfinishedSuffix = "-unfinished"
)

// biosBoot is the type of the partition in which GRUB keeps its core.
const biosBoot = "21686148-6449-6e6f-744e-656564454649"

// Options says how to prepare a disk.
type Options struct {
	Filesystem string // ext4 or xfs
	Name       string // PlainName or HotplugName
	Discard    bool   // tell the disk that none of its blocks are needed
	Boot       bool   // add a partition for a boot loader, in the space before the first one
	// UUID is that of the new volume; empty: a random one.
	UUID string
	// Keys, if there are any, put the file system inside LUKS2, which the newest key opens.
	Keys luks.Ring
	// Formatted is called before the disk counts as prepared. It may be nil.
	Formatted func() error
	// Progress is told of each step before it begins. It may be nil.
	Progress func(step string)
}

// CheckFilesystem fails unless disks can be prepared with that type of file system.
func CheckFilesystem(name string) error {
	if name != "ext4" && name != "xfs" {
		return fmt.Errorf("unsupported file system %q: must be ext4 or xfs", name)
	}
	return nil
}

func (o Options) tell(format string, args ...any) {
	if o.Progress != nil {
		o.Progress(fmt.Sprintf(format, args...))
	}
}

// Prepare destroys what is on the disk, and gives it one partition with an empty file system. It
// returns that volume and its device file. The permit must be for c.Subject.
func (c *Claim) Prepare(ctx context.Context, permit gate.Permit, o Options) (v Volume, device string, err error) {
	if err := errors.Join(permit.Covers(c.Subject()), c.Disk.CheckFit(), CheckPrograms(o.Filesystem)); err != nil {
		return v, "", err
	}
	if c.exclusive == nil {
		return v, "", fmt.Errorf("%s is no longer locked for exclusive use", c.Disk.Path())
	}
	// A partition that is open cannot be removed. Better find that out before anything is
	// destroyed.
	if err := c.forgetPartitions(ctx); err != nil {
		return v, "", c.inUse(err.Error())
	}
	if err := c.reserve(ctx); err != nil {
		return v, "", err
	}
	if err := c.erase(ctx, o); err != nil {
		return v, "", err
	}
	o.tell("Partitioning %s...", c.Disk.Path())
	if err := c.sfdisk(ctx, c.table(o), c.Disk.Path()); err != nil {
		return v, "", err
	}
	o.tell("Waiting for kernel...")
	if v, err = c.first(ctx); err != nil {
		return v, "", err
	}
	if device, err = c.device(ctx, v); err != nil {
		return v, "", err
	}
	o.tell("Formatting %s partition...", device)
	c.admit()
	if err := c.fill(ctx, o, device); err != nil {
		return v, "", err
	}
	if err := c.sfdisk(ctx, "", "--part-label", c.Disk.Path(), "1", o.Name); err != nil {
		return v, "", err
	}
	v, err = c.first(ctx)
	return v, device, err
}

// Subject names the disk together with its content, so that a permit expires when that changes.
func (c *Claim) Subject() string {
	subject := fmt.Sprintf("%s with %v", c.Disk.Path(), c.Content)
	for _, v := range c.Content.Volumes {
		subject += " " + v.UUID
	}
	return subject
}

// Empty is the check that lets only a disk without data pass.
func (c *Claim) Empty() gate.Check {
	return gate.Check{Question: c.Disk.Path() + " is empty", Run: func(context.Context) gate.Verdict {
		if c.Content.HasData() {
			return gate.Needed(fmt.Errorf("%s contains %v", c.Disk.Path(), c.Content))
		}
		return gate.Clear()
	}}
}

// MarkUnused gives a partition the name of an unfinished one. Its disk then counts as having no
// data, provided that the file system is empty. The permit must be for c.Subject.
func (c *Claim) MarkUnused(ctx context.Context, permit gate.Permit, v Volume) error {
	if err := permit.Covers(c.Subject()); err != nil {
		return err
	}
	if err := c.reserveIfOurs(ctx); err != nil {
		return err
	}
	return c.sfdisk(ctx, "", "--part-label", c.Disk.Path(), strconv.Itoa(v.Number), PlainName+unfinishedSuffix)
}

// fill gives the partition its content, unless the reservation is lost before or meanwhile.
func (c *Claim) fill(ctx context.Context, o Options, device string) error {
	if err := c.reserve(ctx); err != nil {
		return err
	}
	if err := o.fill(ctx, device); err != nil {
		return err
	}
	if err := c.reserve(ctx); err != nil || o.Formatted == nil {
		return err
	}
	return o.Formatted()
}

// fill creates the file system on a device.
func (o Options) fill(ctx context.Context, device string) error {
	if o.UUID == "" {
		o.UUID = uuid.NewString()
	}
	if len(o.Keys) > 0 {
		return formatEncrypted(ctx, device, o)
	}
	return format(ctx, device, o)
}

// erase zeroes both ends of the disk, after discarding all of it if that is wanted. It spares the
// marks of the reservation.
func (c *Claim) erase(ctx context.Context, o Options) error {
	path, size := c.Disk.Path(), c.Disk.Size()
	if o.Discard {
		if err := c.discard(o); err != nil {
			return fmt.Errorf("cannot discard the blocks of %s: %w", path, err)
		}
		if err := c.reserve(ctx); err != nil { // a long discard can hold up the renewals
			return err
		}
	}
	o.tell("Zeroing out beginning and end of %s...", path)
	disk, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	zeros := make([]byte, endArea)
	_, errEnd := disk.WriteAt(zeros, size-endArea)
	_, errTable := disk.WriteAt(zeros[:contenderAt], 0)
	_, errBegin := disk.WriteAt(zeros[tableArea:], tableArea)
	return errors.Join(errEnd, errTable, errBegin, disk.Sync(), disk.Close())
}

func (c *Claim) discard(o Options) error {
	if c.Disk.attribute("queue/discard_max_bytes") == "0" {
		o.tell("%s does not support discard; skipping this step.", c.Disk.Path())
		return nil
	}
	o.tell("Discarding all blocks of %s...", c.Disk.Path())
	// The kernel wants this from the descriptor that has the disk exclusively.
	c.admit()
	disk, err := os.OpenFile(c.Disk.Path(), os.O_WRONLY|os.O_EXCL, 0)
	if err != nil {
		return err
	}
	c.exclusive = disk
	extent := [2]uint64{tableArea, uint64(c.Disk.Size() - tableArea)}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, disk.Fd(), unix.BLKDISCARD, uintptr(unsafe.Pointer(&extent))); errno != 0 && errno != unix.EOPNOTSUPP {
		return errno
	}
	return nil
}

// table returns the input for sfdisk, which aligns the partition to 1 MiB and to the disk's own
// blocks and stripes.
func (c *Claim) table(o Options) string {
	data := fmt.Sprintf("type=linux, name=%s%s\n", o.Name, unfinishedSuffix)
	logical, err := strconv.ParseInt(c.Disk.attribute("queue/logical_block_size"), 10, 64)
	if !o.Boot || err != nil {
		return "label: gpt\n" + data
	}
	first := tableArea / logical
	return fmt.Sprintf("label: gpt\nfirst-lba: %d\n1: start=1MiB, %s2: start=%d, size=%d, type=%s, name=boot\n",
		first, data, first, (1<<20)/logical-first, biosBoot)
}

// sfdisk changes the table, durably.
func (c *Claim) sfdisk(ctx context.Context, input string, args ...string) error {
	if _, err := run(ctx, input, "sfdisk", append([]string{"--quiet", "--no-reread", "--no-tell-kernel"}, args...)...); err != nil {
		return err
	}
	if err := c.lock.Sync(); err != nil {
		return err
	}
	return unix.IoctlSetInt(int(c.lock.Fd()), unix.BLKFLSBUF, 0) // so that Probe sees what mkfs has written
}

// first returns partition 1 as it is now.
func (c *Claim) first(ctx context.Context) (Volume, error) {
	volumes, err := c.Disk.partitions(ctx)
	if err != nil {
		return Volume{}, err
	}
	i := slices.IndexFunc(volumes, func(v Volume) bool { return v.Number == 1 })
	if i < 0 {
		return Volume{}, fmt.Errorf("cannot find the new partition on %s", c.Disk.Path())
	}
	return volumes[i], nil
}

// format makes the file system, durably. The chunk store wants blocks of 4 KiB, to tell those that
// were never written, and a journal. It keeps a reserve of its own, and has few files.
func format(ctx context.Context, device string, o Options) error {
	args := []string{"-q", "-F", "-b", "4096", "-m", "0", "-i", "65536", "-e", "remount-ro", "-O", "has_journal,extent", "-E", "nodiscard",
		"-L", o.Name, "-U", o.UUID}
	if o.Filesystem == "xfs" {
		args = []string{"-q", "-f", "-K", "-b", "size=4096", "-m", "uuid=" + o.UUID, "-L", PlainName} // its labels have 12 bytes at most
	}
	if _, err := run(ctx, "", "mkfs."+o.Filesystem, append(args, device)...); err != nil {
		return err
	}
	file, err := os.Open(device)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}
