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
		states, err := statesUpTo(t, o.id, exitNoSnapshot)
		if err != nil {
			return err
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
