package datapath

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/admin"
	"pstorage/blockstore/block"
	"pstorage/internal/retry"
	"pstorage/target/loop"
)

// detachTimeout is how long unmap waits for the last user of a loop device to close it.
const detachTimeout = 10 * time.Second

// loopDevice is a loop device on a file that this process serves through FUSE. losetup performs
// all operations on it, because they can wait for this process.
type loopDevice struct {
	server *Server
	record
	volume block.Device // nil if an earlier process has served it
}

func checkLoop() error {
	for _, path := range []string{"/dev/fuse", "/dev/loop-control"} {
		if _, err := os.Stat(path); err != nil {
			return admin.Errorf(admin.Refused, "loop devices require the fuse and loop kernel modules: %w", err)
		}
	}
	return nil
}

func (s *Server) mapLoop(ctx context.Context, r Request) (_ mapping, err error) {
	d := &loopDevice{server: s, Request: r, Kind: Loop}
	catalog := s.Catalog
	if r.Overlay {
		catalog = s.overlays
	}
	if d.volume, _, err = catalog.Open(ctx, r.Name); err != nil {
		return nil, err
	}
	if err = s.verify(ctx, r); err == nil {
		err = d.attach()
	}
	if err != nil {
		d.leave()
		return nil, err
	}
	s.Logger.Info("mapped", "volume", r.Name, "device", d.Path)
	return d, nil
}

func (d *loopDevice) mountPoint() string { return filepath.Join(d.server.Directory, d.UUID) }

// attach creates the device. It then detaches the mount, which therefore ends with the device.
func (d *loopDevice) attach() (err error) {
	if err := cmp.Or(d.server.save(d.record), os.MkdirAll(d.mountPoint(), 0o700)); err != nil {
		return err
	}
	defer d.removeMount()
	volume, readOnly, mounted := d.volume, d.ReadOnly && !d.Overlay, make(chan error, 2)
	if d.server.WaitForSpace {
		volume = loop.WaitForSpace(volume)
	}
	go func() {
		mounted <- loop.Serve(d.mountPoint(), volume, readOnly, d.server.Logger, func() { mounted <- nil })
	}()
	if err := <-mounted; err != nil {
		return err
	}
	args := []string{"--find", "--show", "--direct-io=on", "--sector-size", "512", filepath.Join(d.mountPoint(), loop.FileName)}
	if readOnly {
		args = append(args, "--read-only")
	}
	if d.Path, err = Run("losetup", args...); err != nil {
		return err
	}
	d.Instance = loopInstance(d.Path)
	if err = d.server.save(d.record); err != nil {
		_, detaching := Run("losetup", "--detach", d.Path)
		return errors.Join(err, detaching)
	}
	return nil
}

// removeMount ignores errors, because the mount exists only during attach or after a crash in it.
func (d *loopDevice) removeMount() {
	_ = unix.Unmount(d.mountPoint(), unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
	_ = os.Remove(d.mountPoint())
}

// loopInstance identifies the current use of a loop device, or returns 0 if it is free. sysfs does
// not reuse inode numbers.
func loopInstance(path string) uint64 {
	var s unix.Stat_t
	if path == "" || unix.Stat(filepath.Join("/sys/block", filepath.Base(path), "loop"), &s) != nil {
		return 0
	}
	return s.Ino
}

func (d *loopDevice) exists() bool { return d.Instance != 0 && loopInstance(d.Path) == d.Instance }

func (d *loopDevice) state() (path, failure string) {
	switch {
	case !d.exists():
		return "", "the loop device was detached"
	case d.volume == nil:
		return d.Path, "the loop device failed when the data path restarted"
	case block.IsDead(d.volume):
		return d.Path, "this node was fenced or has lost the volume's lease"
	}
	return d.Path, ""
}

func (d *loopDevice) refreshSize() error {
	// Linux 6.1 takes the cached size of the file, which reading the device's status refreshes.
	if _, err := Run("losetup", "--output", "BACK-INO", d.Path); err != nil {
		return err
	}
	_, err := Run("losetup", "--set-capacity", d.Path)
	return err
}

func (d *loopDevice) unmap(ctx context.Context) error {
	if d.exists() {
		if err := d.server.flush(ctx, d.Request, d.Path); err != nil {
			return err
		}
		if _, err := Run("losetup", "--detach", d.Path); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, detachTimeout)
	defer cancel()
	for d.exists() {
		if retry.Sleep(ctx, pollInterval/10) != nil {
			return admin.Errorf(admin.Refused, "cannot unmap %s: a process still has %s open", d.Name, d.Path)
		}
	}
	d.removeMount()
	d.leave()
	return nil
}

func (d *loopDevice) leave() {
	if d.volume == nil {
		return
	}
	if err := d.volume.Close(); err != nil {
		d.server.Logger.Warn("cannot close a volume", "volume", d.Name, "error", err)
	}
}
