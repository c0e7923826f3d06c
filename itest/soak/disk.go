package main

import (
	"context"
	"os"
	"strconv"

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

// addBallast takes up free space without writing, until only so many bytes are left.
func (d disk) addBallast(ctx context.Context, left int64) error {
	var stat unix.Statfs_t
	if err := unix.Statfs(d.dir, &stat); err != nil {
		return err
	}
	return shell(ctx, `fallocate -l "$2" "$1/ballast"`, d.dir, strconv.FormatInt(max(int64(stat.Bavail)*stat.Bsize-left, 1), 10))
}

func (d disk) removeBallast() error { return os.Remove(d.dir + "/ballast") }
