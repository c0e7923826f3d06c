package ploop

import (
	"context"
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
)

func (c *command) resizeCommand() *cobra.Command {
	var text string
	cmd := &cobra.Command{
		Use: "resize -s SIZE DiskDescriptor.xml", Short: "Resize a disk and its file system",
		Example: "  ploop resize -s 20G /srv/disk/DiskDescriptor.xml",
		Long: "Resize a disk together with its partition and file system. A disk can grow while it is mounted. It\n" +
			"can shrink only if it is unmounted and contains an ext4 file system.",
		Args: arguments("DiskDescriptor.xml"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if text == "" {
				return usagef("-s SIZE is missing")
			}
			size, err := parseSize(text)
			if err != nil {
				return err
			}
			if size == 0 {
				return usagef("the size must be greater than 0")
			}
			r, err := c.mounted(args[0])
			if err != nil {
				return err
			}
			if r != nil {
				return c.grow(cmd.Context(), r, size)
			}
			return c.resize(cmd.Context(), args[0], size)
		},
	}
	cmd.Flags().StringVarP(&text, "size", "s", "", "new `SIZE`, in sectors or with a K, M, G or T suffix")
	return cmd
}

// grow enlarges a disk that is mounted.
func (c *command) grow(ctx context.Context, r *record, size int64) error {
	device, err := os.OpenFile(r.Device, os.O_RDWR, 0)
	if err != nil {
		return coded(exitDevice, err)
	}
	defer device.Close()
	if err := r.ask(ctx, order{Size: size}); err != nil {
		return err
	}
	// The size was rounded up to whole clusters.
	err = c.with(r.Descriptor, func(t *ploop.Tree) error { return coded(exitDevice, r.grown(device, t.Size)) })
	if err != nil {
		return err
	}
	dirs, err := mountedAt(r.Device)
	if err != nil {
		return err
	}
	return growFileSystem(ctx, device, dirs)
}

// whole is a device with its size, for a partition table.
type whole struct {
	*os.File
	size int64
}

func (w whole) Size() int64 { return w.size }

// growFileSystem enlarges partition and file system to what the device has room for. dirs is where
// the file system is mounted.
func growFileSystem(ctx context.Context, device *os.File, dirs []string) error {
	size, err := device.Seek(0, io.SeekEnd)
	if err != nil {
		return err
	}
	if _, err := gpt.Grow(whole{device, size}); err != nil && !errors.Is(err, gpt.ErrNone) {
		return coded(exitDevice, err)
	}
	if err := device.Sync(); err != nil {
		return coded(exitDevice, err)
	}
	path, err := findPartition(device)
	if err != nil {
		return err
	}
	kind, err := kindOf(path)
	switch {
	case errors.Is(err, filesystem.ErrType):
		return nil // there is none that could grow
	case err != nil:
		return err
	case kind == "xfs" && len(dirs) > 0:
		return tool(ctx, exitResizeFS, 0, "xfs_growfs", dirs[0])
	case kind == "xfs":
		return growXFS(ctx, path)
	case len(dirs) == 0:
		if err := tool(ctx, exitFsck, 1, "e2fsck", "-f", "-p", path); err != nil {
			return err
		}
	}
	return tool(ctx, exitResizeFS, 0, "resize2fs", path)
}

func kindOf(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	usage, err := filesystem.Read(f)
	return usage.Type, err
}

// growXFS mounts a file system, as xfs only grows then.
func growXFS(ctx context.Context, path string) error {
	dir, err := os.MkdirTemp("", "ploop-")
	if err != nil {
		return err
	}
	defer os.Remove(dir)
	if err := tool(ctx, exitMount, 0, "mount", "-t", "xfs", path, dir); err != nil {
		return err
	}
	err = tool(ctx, exitResizeFS, 0, "xfs_growfs", dir)
	return errors.Join(err, tool(context.WithoutCancel(ctx), exitUmount, 0, "umount", "--", dir))
}

// resize changes the size of a disk that nobody uses. That is done in a draft, since a file system
// does not survive it if resize2fs is interrupted.
func (c *command) resize(ctx context.Context, path string, size int64) error {
	dir, err := filepath.Abs(filepath.Dir(path))
	if err != nil {
		return err
	}
	return c.with(path, func(t *ploop.Tree) error {
		draft, err := t.Draft()
		if err != nil {
			return err
		}
		s := source{ID: descriptor.Top, Within: dir}
		if t.Raw {
			s.RawCluster = t.Cluster
		}
		for _, name := range draft.Images {
			s.Images = append(s.Images, filepath.Join(dir, name))
		}
		if err := c.resizeDraft(ctx, draft, s, t.Size, size); err != nil {
			return errors.Join(err, draft.Discard())
		}
		return draft.Commit()
	})
}

// resizeDraft never has the file system larger than the disk: it shrinks first, and grows last.
func (c *command) resizeDraft(ctx context.Context, draft *ploop.Draft, s source, old, size int64) error {
	if size >= old {
		if err := draft.Resize(size); err != nil {
			return err
		}
		return c.attached(ctx, s, func(device *os.File) error { return growFileSystem(ctx, device, nil) })
	}
	if err := c.attached(ctx, s, func(device *os.File) error { return shrinkFileSystem(ctx, device, size) }); err != nil {
		return err
	}
	return draft.Resize(size)
}

// attached calls f while a disk is a device of this host.
func (c *command) attached(ctx context.Context, s source, f func(*os.File) error) error {
	r, device, err := c.attach(ctx, s, attachment{passing: true, write: true})
	if err != nil {
		return err
	}
	err = f(device)
	return errors.Join(err, device.Close(), r.ended(context.WithoutCancel(ctx)))
}

// shrinkFileSystem makes room at the end of a device.
func shrinkFileSystem(ctx context.Context, device *os.File, size int64) error {
	path, err := findPartition(device)
	if err != nil {
		return err
	}
	kind, err := kindOf(path)
	switch {
	case errors.Is(err, filesystem.ErrType):
		return nil
	case err != nil:
		return err
	case kind == "xfs":
		return coded(exitResizeFS, errors.New("an XFS file system cannot shrink"))
	}
	if size < gpt.MinSize {
		return usagef("a size of %d bytes is too small", size)
	}
	partition, err := gpt.Find(device)
	room := size
	if err == nil {
		room = size - partition.Offset - 1<<20 // the table's copy is behind the partition
	} else if !errors.Is(err, gpt.ErrNone) {
		return err
	}
	if err := tool(ctx, exitFsck, 1, "e2fsck", "-f", "-p", path); err != nil {
		return err
	}
	if err := tool(ctx, exitResizeFS, 0, "resize2fs", path, fmt.Sprintf("%dK", room>>10)); err != nil {
		return err
	}
	if _, err := gpt.Grow(whole{device, size}); err != nil && !errors.Is(err, gpt.ErrNone) {
		return err
	}
	return device.Sync()
}
