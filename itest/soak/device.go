package main

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// device is a volume as a file for a loop device, so that the kernel needs no NBD driver:
//
//	file system, loop device, nbdfuse, QEMU's NBD client, cable, targetd
type device struct {
	dir    string
	cable  *cable
	client *exec.Cmd
}

func (d *device) file() string       { return d.dir + "/fuse/disk" }
func (d *device) mountPoint() string { return d.dir + "/mnt" }

// connect opens a volume through the front end of a host.
func connect(ctx context.Context, h *host, volume string) (d *device, err error) {
	d = &device{dir: h.site.scratch + "/volumes/" + volume}
	if err := shell(ctx, `mkdir -p "$1/fuse" "$1/mnt"; chmod 777 "$1"`, d.dir); err != nil {
		return nil, err
	}
	socket := d.dir + "/nbd"
	if d.cable, err = newCable(socket, h.socket()); err != nil {
		return nil, err
	}
	d.client = exec.Command("nbdfuse", "-C", "1", d.file(), "--socket-activation", "qemu-nbd", "--discard=unmap", "--cache=writeback", "--image-opts",
		"driver=nbd,reconnect-delay=60,server.type=unix,server.path="+socket+",export="+volume)
	d.client.Stderr, d.client.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	if err := d.client.Start(); err != nil {
		return nil, err
	}
	return d, await(ctx, time.Minute, func() error {
		_, err := os.Stat(d.file())
		return err
	})
}

// kill ends the NBD client without a flush. All further I/O fails.
func (d *device) kill() error { return syscall.Kill(-d.client.Process.Pid, syscall.SIGKILL) }

// disconnect closes the volume, once the kernel has released the loop device.
func (d *device) disconnect(ctx context.Context) error {
	if err := await(ctx, time.Minute, func() error { return syscall.Unmount(d.dir+"/fuse", 0) }); err != nil {
		return err
	}
	_ = d.client.Wait() // it may have been killed
	return errors.Join(d.cable.close(), os.RemoveAll(d.dir))
}
