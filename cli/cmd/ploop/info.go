package ploop

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/filesystem"
	"pstorage/ploop/gpt"
	"pstorage/ploop/image"
)

func (c *command) infoCommand() *cobra.Command {
	var spec, device bool
	cmd := &cobra.Command{
		Use: "info DiskDescriptor.xml", Short: "Show the space and inode usage of a disk",
		Example: "  ploop info /srv/disk/DiskDescriptor.xml\n  ploop info -s /srv/disk/DiskDescriptor.xml",
		Args:    arguments("DiskDescriptor.xml"),
		RunE: func(_ *cobra.Command, args []string) error {
			r, err := c.mounted(args[0])
			if err != nil {
				return err
			}
			if spec {
				err = c.printSpec(args[0])
			}
			if device {
				err = errors.Join(err, c.printDevice(r))
			}
			if spec || device || err != nil {
				return err
			}
			usage, err := c.usage(args[0], r)
			if err != nil {
				return err
			}
			return c.printUsage(usage)
		},
	}
	cmd.Flags().BoolVarP(&device, "device", "d", false, "show the device and partition of a mounted disk")
	cmd.Flags().BoolVarP(&spec, "spec", "s", false, "show the disk size and cluster size in sectors, and the format version")
	return cmd
}

// printSpec reads the image's header in place, since the disk may be in use.
func (c *command) printSpec(path string) error {
	var head image.Header
	err := c.with(path, func(t *ploop.Tree) error {
		head = image.Header{Size: t.Size, Cluster: t.Cluster}
		if t.Raw {
			return nil
		}
		top, err := ploop.Folder(filepath.Dir(path)).Header(t.Find(descriptor.Top).File)
		if head = top; t.Split() {
			head.Size = t.Size
		}
		return err
	})
	if err != nil {
		return err
	}
	_, err = fmt.Fprintf(c.out, "size:\t\t%d\nblocksize:\t%d\nfmt_version:\t%d\n", head.Size/512, head.Cluster/512, head.Version)
	return err
}

func (c *command) printDevice(r *record) error {
	if r == nil {
		return coded(exitSystem, errors.New("the disk is not mounted"))
	}
	partition := r.Device
	if _, err := os.Stat(r.Device + "p1"); err == nil {
		partition += "p1"
	}
	_, err := fmt.Fprintf(c.out, "device:\t\t%s\npartition:\t%s\n", r.Device, partition)
	return err
}

// usage says how full the file system of a disk is. r is nil if the disk is not mounted.
func (c *command) usage(path string, r *record) (u filesystem.Usage, err error) {
	if r != nil {
		dirs, err := mountedAt(r.Device)
		if err != nil {
			return u, err
		}
		if len(dirs) > 0 {
			return filesystem.Mounted(dirs[0])
		}
	}
	return withResult(c, path, usageOf)
}

func (c *command) printUsage(u filesystem.Usage) error {
	_, err := fmt.Fprintf(c.out, "%11s %14s %14s\n%11s %14d %14d\n%11s %14d %14d\n", "resource", "Size", "Used",
		"1k-blocks", u.Size>>10, (u.Size-u.Free)>>10, "inodes", u.Inodes, u.Inodes-u.UnusedInodes)
	return err
}

// usageOf reads the file system of a disk that nobody uses.
func usageOf(t *ploop.Tree) (filesystem.Usage, error) {
	disk, err := t.Disk(descriptor.Top, false)
	if err != nil {
		return filesystem.Usage{}, err
	}
	defer disk.Close()
	partition, err := partitionOf(disk)
	if err != nil {
		return filesystem.Usage{}, err
	}
	return filesystem.Read(io.NewSectionReader(disk, partition.Offset, partition.Length))
}

// partitionOf returns where a disk's file system is: in the first partition, or on the disk itself.
func partitionOf(disk *image.Disk) (gpt.Partition, error) {
	partition, err := gpt.Find(disk)
	if err == gpt.ErrNone {
		return gpt.Partition{Length: disk.Size()}, nil
	}
	return partition, err
}
