package main

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"pstorage/itest/harness/loopdisk"
)

// disk is a file system on a loop device. Its image is sparse, and lies in memory.
type disk struct {
	dir        string // the mount point
	filesystem string
}

// format replaces the disk by an empty one, and mounts that.
func (d disk) format(ctx context.Context) error {
	if err := shell(ctx, `mkdir -p "$1"; rm -f "$1.img"; truncate -s 2G "$1.img"; "mkfs.$2" -q "$1.img"`, d.dir, d.filesystem); err != nil {
		return err
	}
	return d.mount(ctx)
}

func (d disk) mount(ctx context.Context) error {
	return shell(ctx, `mount -o loop,discard "$1.img" "$1"`, d.dir)
}

func (d disk) unmount(ctx context.Context) error { return shell(ctx, `umount "$1"`, d.dir) }

// fail makes the file system return errors, and lose all that was not synced.
func (d disk) fail(context.Context) error { return loopdisk.ShutDown(d.dir) }

// addBallast allocates a file without writing to it, until only so many bytes are left.
func (d disk) addBallast(name string, left int64) error {
	file, err := os.OpenFile(d.dir+"/"+name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	for end, step := int64(0), int64(1<<30); step >= 4096; { // not all that is reported as free can be allocated
		var stat unix.Statfs_t
		if err := unix.Statfs(d.dir, &stat); err != nil {
			return err
		}
		err := error(unix.ENOSPC)
		if int64(stat.Bavail)*stat.Bsize-left >= step {
			err = unix.Fallocate(int(file.Fd()), 0, end, step)
		}
		switch {
		case err == nil:
			end += step
		case errors.Is(err, unix.ENOSPC):
			step /= 2
		default:
			return err
		}
	}
	return nil
}
