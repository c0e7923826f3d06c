package ploop

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// checkOptions is what ploop check was told.
type checkOptions struct {
	id                                            string
	force, hard, readOnly, silent, dropInUse, raw bool
}

func (c *command) checkCommand() *cobra.Command {
	var o checkOptions
	cmd := &cobra.Command{
		Use: "check {DiskDescriptor.xml | FILE}", Short: "Check a disk for corruption and repair it",
		Example: "  ploop check /srv/disk/DiskDescriptor.xml",
		Long: `Check the images of a disk, or a single image, and make any repairs that do not lose data. Use -F to
also allow repairs that discard data.

Images of a disk that were not closed cleanly, for example after a crash, are marked as closed. For
a single image, this requires -d.`,
		Args: arguments("FILE"),
		RunE: func(_ *cobra.Command, args []string) error { return c.check(args[0], o) },
	}
	flags := cmd.Flags()
	flags.StringVarP(&o.id, "uuid", "u", "", "include only the snapshot `UUID` and its ancestors")
	flags.BoolVarP(&o.force, "force", "f", false, "ignored; every image is checked")
	flags.BoolVarP(&o.hard, "hard-force", "F", false, "also repair missing and duplicate clusters, which loses data")
	flags.BoolP("check", "c", false, "ignored; duplicate clusters are always detected")
	flags.BoolVarP(&o.readOnly, "ro", "r", false, "check without repairing")
	flags.BoolVarP(&o.silent, "silent", "s", false, "print errors only")
	flags.BoolVarP(&o.dropInUse, "drop-inuse", "d", false, "clear the in-use flag of an image that was not closed cleanly")
	flags.BoolVarP(&o.raw, "raw", "R", false, "treat FILE as a raw image, which has no metadata to check")
	flags.Int64P("blocksize", "b", 0, "ignored; accepted for compatibility")
	flags.BoolP("repair-sparse", "S", false, "ignored; images can be sparse")
	return cmd
}

func (c *command) check(path string, o checkOptions) error {
	if !isDescriptor(path) {
		if o.id != "" {
			return usagef("-u requires a DiskDescriptor.xml")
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
		states, err := statesUpTo(t, o.id, exitNoSnapshot)
		if err != nil {
			return err
		}
		for _, s := range states {
			if err := c.checkImages(filepath.Dir(path), t.Images(s), o); err != nil {
				return err
			}
			if err := c.checkRawSnapshot(t, s, o); err != nil {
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

// checkRawSnapshot checks the size of a snapshot's image, if that is raw.
func (c *command) checkRawSnapshot(t *ploop.Tree, s descriptor.State, o checkOptions) error {
	if !t.IsRawSnapshot(s) || t.Split() {
		return nil
	}
	size, err := t.ImageSize(s)
	mayPad := o.hard && !o.readOnly
	switch {
	case errors.Is(err, ploop.ErrTruncated) && mayPad:
		if err = t.ExtendRaw(s); err == nil {
			fmt.Fprintf(c.err, "%s: padded with zeros to %d bytes\n", s.File, s.RawSize)
		}
	case err == nil && s.RawSize == 0 && size < t.Size:
		fmt.Fprintf(c.err, "%s: warning: the image has %d of the disk's %d bytes; unless the disk was enlarged after "+
			"the snapshot, it is truncated\n", s.File, size, t.Size)
	}
	return err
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
	fmt.Fprintf(c.err, "%s: padded with zeros to %d bytes\n", t.Find(descriptor.Top).File, t.Size)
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
		fmt.Fprintf(c.err, "%s: %d more not shown\n", path, report.Omitted)
	}
	left := len(report.Findings) > 0
	switch {
	case report.Fatal() && (!o.hard || o.readOnly):
		return coded(exitDamaged, fmt.Errorf("%s is corrupt and was not repaired; use -F to repair it and discard unrecoverable data", path))
	case report.InUse && !o.dropInUse:
		return coded(exitInUse, fmt.Errorf("%s was not closed cleanly; if it is not in use, clear its in-use flag with -d", path))
	case left && !o.readOnly:
		if _, err := image.Repair(file, o.hard); err != nil {
			return fmt.Errorf("%s: %w", path, err)
		}
		fmt.Fprintf(c.err, "%s: repaired\n", path)
	}
	if o.silent {
		return nil
	}
	_, err = fmt.Fprintf(c.out, "%s: %d of %d clusters used, %d free in the file\n", path, report.Used, report.Clusters, report.Unused)
	return err
}
