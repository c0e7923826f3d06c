package ploop

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
)

// copyMark begins the GUIDs of the snapshots that copy takes. By that check knows those that a
// crash has left.
const copyMark = "{c0b1c0b1-c0b1-"

func (c *command) copyCommand() *cobra.Command {
	var from, to string
	var output, input int
	cmd := &cobra.Command{
		Use: "copy [-s {DEVICE | DiskDescriptor.xml}] [-d FILE]", Short: "Copy a disk to a single new image",
		Long: `Copy a disk to a single new image without snapshots. The disk can be mounted, because the copy is
made from a temporary snapshot.

Without -d, the image is written to standard output. Without -s, it is read from standard input.`,
		Example: "  ploop copy -s /srv/disk/DiskDescriptor.xml | ssh other ploop copy -d /srv/disk/root.hds",
		Args:    arguments(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx := cmd.Context()
			switch {
			case from == "" && to == "":
				return usagef("-s or -d is required")
			case from != "" && cmd.Flags().Changed("input"), to != "" && cmd.Flags().Changed("output"):
				return usagef("-i cannot be used with -s, and -o cannot be used with -d")
			case from == "":
				return withStream(input, func(in *os.File) error { return c.receive(ctx, in, to) })
			case to == "":
				return withStream(output, func(out *os.File) error {
					return c.atOneMoment(ctx, from, func(d *image.Disk) error { return d.Send(ctx, out) })
				})
			}
			return c.atOneMoment(ctx, from, func(d *image.Disk) error { return c.copy(ctx, d, to) })
		},
	}
	cmd.Flags().StringVarP(&from, "source", "s", "", "source `DISK`: the device of a mounted disk, or a DiskDescriptor.xml")
	cmd.Flags().StringVarP(&to, "destination", "d", "", "destination `FILE`")
	cmd.Flags().IntVarP(&output, "output", "o", 1, "write the image to file descriptor `FD`")
	cmd.Flags().IntVarP(&input, "input", "i", 0, "read the image from file descriptor `FD`")
	return cmd
}

// withStream calls f with a duplicate of a file descriptor. A broken pipe is an error there; as the
// standard output it would end the process before that has deleted its snapshot.
func withStream(fd int, f func(*os.File) error) error {
	if _, err := unix.IoctlGetTermios(fd, unix.TCGETS); err == nil {
		return usagef("file descriptor %d is a terminal; use a pipe, or specify both -s and -d", fd)
	}
	own, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 3)
	if err != nil {
		return usagef("file descriptor %d: %v", fd, err)
	}
	stream := os.NewFile(uintptr(own), "file descriptor "+strconv.Itoa(fd))
	return errors.Join(f(stream), stream.Close())
}

// atOneMoment calls f with a disk that does not change. If the disk is mounted, that is a snapshot,
// which is deleted afterwards. path is its descriptor or its device.
func (c *command) atOneMoment(ctx context.Context, path string, f func(*image.Disk) error) (err error) {
	s := source{Descriptor: path, ID: descriptor.Top, ReadOnly: true}
	if !isDescriptor(path) {
		r, err := c.find(path, "", "")
		if err != nil {
			return err
		}
		if s = r.source; s.Descriptor == "" && !s.ReadOnly {
			return usagef("cannot create a snapshot of %s: it has no DiskDescriptor.xml", path)
		}
		s.ReadOnly = true
	}
	r, err := c.mounted(s.Descriptor)
	if err != nil {
		return err
	}
	if r != nil && s.ID == descriptor.Top {
		s.ID = copyMark + descriptor.NewGUID()[len(copyMark):]
		if err := c.snapshot(ctx, s.Descriptor, s.ID); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, c.delete(context.WithoutCancel(ctx), s.Descriptor, s.ID)) }()
	}
	disk, err := c.openSource(s)
	if err != nil {
		return err
	}
	return errors.Join(f(disk), disk.Close())
}

// deleteCopySnapshots deletes what copies have left of a disk that nobody uses.
func deleteCopySnapshots(t *ploop.Tree) error {
	for _, s := range t.States {
		if strings.HasPrefix(string(s.ID), copyMark) && t.Find(s.ID) != nil {
			if err := t.Delete(s.ID); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *command) copy(ctx context.Context, from *image.Disk, to string) error {
	dir, name := filepath.Split(to)
	folder, err := c.folder(dir)
	if err != nil {
		return err
	}
	format := ploop.Format{Version: 2, Size: from.Size(), Cluster: from.Header().Cluster, Exact: true}
	return ploop.CreateImage(folder, name, format, func(d *image.Disk) error { return d.CopyFrom(ctx, from) })
}

func (c *command) receive(ctx context.Context, in *os.File, to string) error {
	dir, name := filepath.Split(to)
	folder, err := c.folder(dir)
	if err != nil {
		return err
	}
	return ploop.ReceiveImage(ctx, folder, name, in)
}
