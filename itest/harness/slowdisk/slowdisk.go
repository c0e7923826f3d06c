// Package slowdisk provides an ext4 file system on a block device that behaves like a rotating
// disk. The page cache, writeback, O_DIRECT and io_uring work as they do on real hardware.
//
// # DESIGN
//
// The block device is a loop device with direct I/O. Its backing file is served through FUSE from
// memory, by a model of a disk with one head (drive.go).
//
// The server is a child process. A process that used its own FUSE file could not be killed: one
// thread would wait in the kernel for another that has already ended. The child also removes the
// file system as soon as its standard input closes, so a parent that dies leaves nothing behind.
// The child runs the parent's executable, which must check IsServer first.
package slowdisk

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// ErrUnable means that this machine cannot provide a slow disk.
var ErrUnable = errors.New("a slow disk requires root, FUSE, loop devices, losetup, fsfreeze and mkfs.ext4")

// Disk is a mounted file system of 16 GiB. Its contents take as much memory as has been written.
// Only one goroutine at a time may use a Disk.
type Disk struct {
	Dir string // the mount point

	server   *exec.Cmd
	commands io.WriteCloser
	replies  *bufio.Reader
}

// New creates and mounts a disk. The disk has no delay until SetSlow is called.
func New() (d *Disk, err error) {
	if err := available(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnable, err)
	}
	d = &Disk{server: exec.Command("/proc/self/exe", serverArgument)}
	d.server.Stderr = os.Stderr
	d.server.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // A signal to the parent's process group must not prevent the cleanup.
	if d.commands, err = d.server.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := d.server.StdoutPipe()
	if err == nil {
		err = d.server.Start()
	}
	if err != nil {
		return nil, err
	}
	d.replies = bufio.NewReader(out)
	dir, err := d.reply()
	if err != nil {
		return nil, errors.Join(err, d.Close())
	}
	d.Dir = filepath.Join(dir, mountName)
	return d, nil
}

func available() error {
	if os.Geteuid() != 0 {
		return os.ErrPermission
	}
	var errs []error
	for _, device := range []string{"/dev/fuse", "/dev/loop-control"} {
		_, err := os.Stat(device)
		errs = append(errs, err)
	}
	for _, program := range []string{"losetup", "fsfreeze", "mkfs.ext4"} {
		_, err := exec.LookPath(program)
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// SetSlow enables or disables the delay.
func (d *Disk) SetSlow(slow bool) error {
	if slow {
		return d.do(commandSlow)
	}
	return d.do(commandFast)
}

// HoldWrites freezes the file system until ReleaseWrites or Close. Every write waits in the kernel,
// as it does when a disk falls behind its dirty pages. Reads continue.
func (d *Disk) HoldWrites() error { return d.do(commandHold) }

// ReleaseWrites lets the held writes continue.
func (d *Disk) ReleaseWrites() error { return d.do(commandRelease) }

// Close removes the disk. The processes that use it must have ended.
func (d *Disk) Close() error {
	if err := errors.Join(d.commands.Close(), d.server.Wait()); err != nil {
		return fmt.Errorf("remove the slow disk: %w", err)
	}
	return nil
}

func (d *Disk) do(command string) error {
	if _, err := fmt.Fprintln(d.commands, command); err != nil {
		return err
	}
	_, err := d.reply()
	return err
}

// reply reads the server's next line. After an error, the server reports it and exits.
func (d *Disk) reply() (string, error) {
	line, err := d.replies.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("the slow disk's server failed: %w", err)
	}
	return strings.TrimSpace(line), nil
}
