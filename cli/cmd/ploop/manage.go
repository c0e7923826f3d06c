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
		Use: "info DiskDescriptor.xml", Short: "Show how full the file system is",
		Args: arguments("DiskDescriptor.xml"),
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
	cmd.Flags().BoolVarP(&device, "device", "d", false, "show the device of a mounted disk, and the one with its file system")
	cmd.Flags().BoolVarP(&spec, "spec", "s", false, "show size and cluster size, in sectors, and the version of the image")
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
	err = c.with(path, func(t *ploop.Tree) error {
		u, err = usageOf(t)
		return err
	})
	return u, err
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

func (c *command) convertCommand() *cobra.Command {
	var format string
	var version int
	cmd := &cobra.Command{
		Use: "convert {-f FORMAT | -v VERSION} DiskDescriptor.xml", Short: "Change how a disk is stored",
		Args: arguments("DiskDescriptor.xml"),
		RunE: func(_ *cobra.Command, args []string) error {
			f, known := formats[format]
			switch {
			case (format == "") == (version == 0):
				return usagef("one of -f and -v is needed")
			case format != "" && !known:
				return usagef("-f %s: there are ploop1, expanded, preallocated and raw", format)
			case version < 0 || version > 2:
				return usagef("-v %d: there are 1 and 2", version)
			}
			return c.with(args[0], func(t *ploop.Tree) error {
				if version != 0 {
					return t.SetVersion(version)
				}
				return t.SetFormat(f.raw, f.preallocated)
			})
		},
	}
	cmd.Flags().StringVarP(&format, "format", "f", "", "`FORMAT`: ploop1 (or expanded), preallocated, raw")
	cmd.Flags().IntVarP(&version, "version", "v", 0, "version of the images: 1 or 2")
	return cmd
}

// checkOptions is what ploop check was told.
type checkOptions struct {
	id                                            string
	force, hard, readOnly, silent, dropInUse, raw bool
}

func (c *command) checkCommand() *cobra.Command {
	var o checkOptions
	cmd := &cobra.Command{
		Use: "check {DiskDescriptor.xml | FILE}", Short: "Look for damage, and repair it",
		Long: `Look for damage of the images of a disk, or of one image, and repair what can be repaired without a loss.
Images that were not closed, as after a crash, are closed: of one image only with -d.`,
		Args: arguments("FILE"),
		RunE: func(_ *cobra.Command, args []string) error { return c.check(args[0], o) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.id, "uuid", "u", "", "only the snapshot `UUID` and those that it is made of")
	flags.BoolVarP(&o.force, "force", "f", false, "accepted, without effect: every image is checked")
	flags.BoolVarP(&o.hard, "hard-force", "F", false, "repair also what costs data: clusters that are missing or used twice")
	flags.BoolP("check", "c", false, "accepted, without effect: clusters that are used twice are always found")
	flags.BoolVarP(&o.readOnly, "ro", "r", false, "change nothing")
	flags.BoolVarP(&o.silent, "silent", "s", false, "print errors only")
	flags.BoolVarP(&o.dropInUse, "drop-inuse", "d", false, "mark an image as closed that its last user has not closed")
	flags.BoolVarP(&o.raw, "raw", "R", false, "FILE has the plain contents of a disk: there is nothing to check")
	flags.Int64P("blocksize", "b", 0, "accepted, without effect")
	flags.BoolP("repair-sparse", "S", false, "accepted, without effect: images may have holes")
	return cmd
}

func (c *command) check(path string, o checkOptions) error {
	if !isDescriptor(path) {
		if o.id != "" {
			return usagef("-u needs a DiskDescriptor.xml")
		}
		if o.raw {
			return nil
		}
		file, err := c.openImage(path, !o.readOnly)
		if err != nil {
			return err
		}
		return c.checkFile(file, path, o)
	}
	o.dropInUse = true
	return c.with(path, func(t *ploop.Tree) error {
		states := t.States
		if o.id != "" {
			id, err := guid(o.id)
			if err != nil {
				return err
			}
			if states, err = t.Chain(t.Resolve(id)); err != nil {
				return coded(exitNoSnapshot, err)
			}
		}
		for _, s := range states {
			if err := c.checkImages(filepath.Dir(path), t.Images(s), o); err != nil {
				return err
			}
		}
		if o.id == "" {
			if err := c.checkSize(t, o); err != nil {
				return err
			}
		}
		if o.readOnly || o.id != "" {
			return nil
		}
		return errors.Join(t.FinishMerges(), deleteCopySnapshots(t))
	})
}

// checkImages checks images in the directory of a disk. A plain one only has to open.
func (c *command) checkImages(dir string, images []descriptor.Image, o checkOptions) error {
	folder, err := c.folder(dir)
	if err != nil {
		return err
	}
	for _, i := range images {
		file, err := folder.Open(i.File, !o.readOnly && !i.Raw)
		switch {
		case err != nil:
		case i.Raw:
			err = file.Close()
		default:
			err = c.checkFile(file, filepath.Join(dir, i.File), o)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkSize checks that the images fit each other and the descriptor.
func (c *command) checkSize(t *ploop.Tree, o checkOptions) error {
	disk, err := t.Disk(descriptor.Top, false)
	switch {
	case err == nil:
		return disk.Close()
	case !errors.Is(err, ploop.ErrTruncated) || !o.hard || o.readOnly:
		return err
	}
	if err := t.Extend(); err != nil {
		return err
	}
	fmt.Fprintf(c.err, "%s: extended to %d bytes with zeros\n", t.Find(descriptor.Top).File, t.Size)
	return nil
}

// checkFile checks one image, repairs it as far as the options allow, and closes it.
func (c *command) checkFile(file image.File, path string, o checkOptions) error {
	defer file.Close()
	report, err := image.Check(file)
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	for _, finding := range report.Findings {
		fmt.Fprintf(c.err, "%s: %s\n", path, finding.Text)
	}
	if report.Omitted > 0 {
		fmt.Fprintf(c.err, "%s: %d more\n", path, report.Omitted)
	}
	left := len(report.Findings) > 0
	switch {
	case report.Fatal() && (!o.hard || o.readOnly):
		return coded(exitDamaged, fmt.Errorf("%s is damaged, and not repaired (-F repairs what it can, and loses the rest)", path))
	case report.InUse && !o.dropInUse:
		return coded(exitInUse, fmt.Errorf("%s was not closed: -d marks it as closed if nobody uses it", path))
	case left && !o.readOnly:
		if _, err := image.Repair(file, o.hard); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		fmt.Fprintf(c.err, "%s: repaired\n", path)
	}
	if o.silent {
		return nil
	}
	_, err = fmt.Fprintf(c.out, "%s: %d of %d clusters are used, %d in the file are free\n", path, report.Used, report.Clusters, report.Unused)
	return err
}
