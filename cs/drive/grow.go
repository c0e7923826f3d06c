package drive

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/moby/sys/mountinfo"

	"pstorage/internal/lockfile"
)

// growthSlack is the most that alignment and the backup table leave unused behind a partition.
const growthSlack = 2 << 20

// Growth extends a mounted file system into the free space behind it. No data moves, and each step
// can be repeated.
type Growth struct {
	Disk   Disk
	Volume Volume
	Free   int64 // bytes behind the partition

	dir, table string
	mount      *mountinfo.Info
}

// PlanGrowth finds the volume that is mounted at a directory, and the free space behind it.
func PlanGrowth(ctx context.Context, dir string) (*Growth, error) {
	g := &Growth{Disk: MountedDisk(dir), dir: dir}
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != dir, false })
	if err != nil || g.Disk == "" || len(mounts) == 0 {
		return nil, errors.Join(err, fmt.Errorf("no disk is mounted at %s", dir))
	}
	if g.mount = mounts[len(mounts)-1]; CheckFilesystem(g.mount.FSType) != nil {
		return nil, fmt.Errorf("%s has the file system %s; extend it with its own tools", dir, g.mount.FSType)
	}
	if err := errors.Join(lookFor("partx", "sfdisk", g.program()), g.Disk.rescan()); err != nil {
		return nil, err
	}
	return g, g.measure(ctx)
}

// rescan has a SCSI disk report its capacity again. Other drivers notice a change themselves.
func (d Disk) rescan() error {
	file, err := os.OpenFile(filepath.Join(d.dir(), "device/rescan"), os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	_, err = file.WriteString("1")
	return errors.Join(err, file.Close())
}

// measure matches the partition by its number and start, because after an interruption the table
// has another size for it than the kernel.
func (g *Growth) measure(ctx context.Context) error {
	content, errContent := g.Disk.Probe(ctx)
	mounts, errMounts := g.Disk.Mounts()
	if err := errors.Join(errContent, errMounts); err != nil {
		return err
	}
	i := slices.IndexFunc(content.Volumes, func(v Volume) bool {
		return slices.ContainsFunc(mounts, func(m Mount) bool { return m.Dir == g.dir && m.Device == g.deviceOf(v) })
	})
	if i < 0 {
		return fmt.Errorf("the partition table of %s does not list the file system at %s", g.Disk.Path(), g.dir)
	}
	g.Volume, g.table = content.Volumes[i], content.Table
	end := g.Disk.Size()
	for _, other := range content.Volumes {
		if other.Start > g.Volume.Start {
			end = min(end, other.Start)
		}
	}
	if g.Free = end - g.Volume.Start - g.Volume.Size; g.Free <= growthSlack {
		g.Free = 0
	}
	return nil
}

func (g *Growth) deviceOf(v Volume) string {
	for _, dir := range g.Disk.devices()[1:] {
		if attribute(dir, "partition") == strconv.Itoa(v.Number) && attribute(dir, "start") == fmt.Sprint(v.Start/sector) {
			return node(filepath.Base(dir))
		}
	}
	if v.Number == 0 {
		return g.Disk.Path()
	}
	return ""
}

// Device returns the device file of the volume.
func (g *Growth) Device() string { return g.deviceOf(g.Volume) }

// PartitionIsShort reports whether the partition has yet to grow, in the table or in the kernel.
func (g *Growth) PartitionIsShort() bool {
	return g.Volume.Number > 0 && (g.Free > 0 || g.Disk.nodeOf(g.Volume) == "")
}

// ExtendPartition moves the end of the partition, and keeps its start, type, name and UUID.
func (g *Growth) ExtendPartition(ctx context.Context) (err error) {
	c, path := &Claim{Disk: g.Disk}, g.Disk.Path()
	if c.lock, err = os.Open(path); err != nil {
		return err
	}
	defer c.Release()
	if err := lockfile.Await(ctx, c.lock, lockTimeout); err != nil {
		return fmt.Errorf("cannot lock %s: %w", path, err)
	}
	if err := g.measure(ctx); err != nil {
		return err
	}
	if g.table == "gpt" {
		if err := c.sfdisk(ctx, "", "--relocate", "gpt-bak-std", path); err != nil {
			return err
		}
	}
	number := strconv.Itoa(g.Volume.Number)
	if err := c.sfdisk(ctx, ",+\n", "--wipe", "never", "--wipe-partitions", "never", "--partno", number, path); err != nil {
		return err
	}
	_, err = run(ctx, "", "partx", "--update", "--nr", number, path)
	return err
}

func (g *Growth) program() string {
	if g.mount.FSType == "xfs" {
		return "xfs_growfs"
	}
	return "resize2fs"
}

// ExtendFilesystem has the file system fill its device.
func (g *Growth) ExtendFilesystem(ctx context.Context) error {
	target := g.mount.Source
	if g.mount.FSType == "xfs" {
		target = g.dir
	}
	_, err := run(ctx, "", g.program(), target)
	return err
}
