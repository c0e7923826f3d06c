package ploop

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

// balloonFile takes space of a file system, so that its users cannot. It has no data, and so needs
// no space in the image. The name is the one that it has on disks of OpenVZ.
const balloonFile = ".balloon-c3a5ae3d-ce7f-43c4-a1ea-c61e2b4504e8"

func (c *command) balloonCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "balloon", Short: "Reclaim or reserve free space in a disk", Args: cobra.ArbitraryArgs,
		RunE: func(*cobra.Command, []string) error { return usagef("a command is required: show, change or discard") },
	}
	cmd.AddCommand(c.balloonShowCommand(), c.balloonChangeCommand(), c.discardCommand())
	return cmd
}

// onFileSystem is a command that does something with the directory on which a disk is mounted.
func (c *command) onFileSystem(use, short string, do func(ctx context.Context, dir string) error) *cobra.Command {
	var device, dir string
	var automount bool
	cmd := &cobra.Command{
		Use: use + " {-d DEVICE | -m DIR | DiskDescriptor.xml}", Short: short,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args)+len(filled(device, dir)) != 1 {
				return usagef("specify exactly one of -d DEVICE, -m DIR and DiskDescriptor.xml")
			}
			at, err := c.fileSystemOf(device, dir, strings.Join(args, ""))
			if err != nil && automount && len(args) == 1 && exitCode(err) == exitNotMounted {
				return c.whileMounted(cmd.Context(), args[0], do)
			}
			if err != nil {
				return err
			}
			return do(cmd.Context(), at)
		},
	}
	cmd.Flags().StringVarP(&device, "device", "d", "", "`DEVICE` of the disk")
	cmd.Flags().StringVarP(&dir, "mount", "m", "", "mount point `DIR` of the disk")
	cmd.Flags().BoolVar(&automount, "automount", false, "mount the disk temporarily if it is not mounted")
	return cmd
}

// fileSystemOf returns where the file system of the disk that is meant is mounted.
func (c *command) fileSystemOf(device, dir, file string) (string, error) {
	r, err := c.find(device, dir, file)
	if err != nil {
		return "", err
	}
	dirs, err := mountedAt(r.Device)
	if err != nil {
		return "", err
	}
	if len(dirs) == 0 {
		return "", coded(exitNotMounted, fmt.Errorf("the file system of %s is not mounted", r.Device))
	}
	return dirs[0], nil
}

// whileMounted calls do while a disk is mounted on a temporary directory.
func (c *command) whileMounted(ctx context.Context, path string, do func(ctx context.Context, dir string) error) error {
	dir, err := os.MkdirTemp("", "ploop-")
	if err != nil {
		return err
	}
	defer os.Remove(dir)
	if err := c.mount(ctx, []string{path}, mountOptions{dir: dir, options: "nosuid,nodev,noexec"}); err != nil {
		return err
	}
	r, err := c.find("", dir, "")
	if err != nil {
		return err
	}
	return errors.Join(do(ctx, dir), r.umount(context.WithoutCancel(ctx)))
}

func (c *command) balloonShowCommand() *cobra.Command {
	cmd := c.onFileSystem("show", "Show the size of the balloon", func(_ context.Context, dir string) error {
		size := int64(0)
		if info, err := os.Lstat(filepath.Join(dir, balloonFile)); err == nil {
			size = info.Size()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		_, err := fmt.Fprintf(c.out, "Current size of hidden balloon is %d bytes\n", size)
		return err
	})
	cmd.Flags().BoolP("force", "f", false, "ignored; accepted for compatibility")
	return cmd
}

func (c *command) balloonChangeCommand() *cobra.Command {
	var text string
	var size int64
	cmd := c.onFileSystem("change -s SIZE", "Reserve free space by resizing the balloon", func(ctx context.Context, dir string) error {
		if err := discard(ctx, dir, 0); err != nil { // afterwards that space is not free any more
			return err
		}
		return changeBalloon(filepath.Join(dir, balloonFile), size)
	})
	cmd.Flags().StringVarP(&text, "size", "s", "", "balloon `SIZE`, in sectors or with a K, M, G or T suffix")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		if text == "" {
			return usagef("-s SIZE is missing")
		}
		size, err = parseSize(text)
		return err
	}
	return cmd
}

// changeBalloon gives a balloon a size in bytes. If there is not so much space, it stays as it is.
func changeBalloon(path string, size int64) error {
	// The file system's users may have put anything there.
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Sys().(*syscall.Stat_t).Nlink != 1 {
		return fmt.Errorf("%s is not a regular file", path)
	}
	if size > info.Size() {
		if err := unix.Fallocate(int(f.Fd()), 0, 0, size); err != nil {
			return errors.Join(fmt.Errorf("resize the balloon to %d bytes: %w", size, err), f.Truncate(info.Size()))
		}
	}
	return errors.Join(f.Truncate(size), f.Sync())
}

func (c *command) discardCommand() *cobra.Command {
	var text string
	var least int64
	cmd := c.onFileSystem("discard", "Release the unused space of the file system", func(ctx context.Context, dir string) error {
		return discard(ctx, dir, least)
	})
	cmd.Flags().StringVar(&text, "min-block", "0", "skip free ranges smaller than `SIZE`")
	cmd.Flags().String("to-free", "", "ignored; all free space is released")
	cmd.Flags().Bool("defrag", false, "ignored; accepted for compatibility")
	cmd.PreRunE = func(*cobra.Command, []string) (err error) {
		least, err = parseSize(text)
		return err
	}
	return cmd
}

// discard frees the space of a file system's free ranges that have at least some bytes.
func discard(ctx context.Context, dir string, least int64) error {
	// What was deleted is free after the first sync. The image frees its clusters at the second.
	for _, line := range [][]string{{"sync", "-f", dir}, {"fstrim", "--minimum", strconv.FormatInt(least, 10), dir}, {"sync", "-f", dir}} {
		if err := tool(ctx, exitSystem, 0, line...); err != nil {
			return err
		}
	}
	return nil
}
