package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/cli/plan"
	"pstorage/cli/systemd"
	"pstorage/cs/drive"
	"pstorage/cs/luks"
	"pstorage/internal/gate"
	"pstorage/internal/lockfile"
)

// stopTimeout is how long a daemon may take to exit without systemd.
const stopTimeout = 90 * time.Second

// DiskOf returns the disk that exists for the server in a directory, or the zero value. A file
// system that merely contains the directory is the administrator's. The UUID is empty unless the
// disk is listed.
func DiskOf(env *cmdutil.Env, dir string) (d Disk, err error) {
	disks, errDisks := Disks(env)
	lines, errFstab := Fstab(env).Mounting(dir)
	parent := filepath.Dir(dir)
	mounted, present, _ := drive.MountState(dir)
	switch i := slices.IndexFunc(disks, func(l Disk) bool { return l.Mount == dir || l.Mount == parent }); {
	case i >= 0:
		d = disks[i]
	case len(lines) > 0, mounted && (!present || drive.MountedDisk(dir) != ""):
		d.Mount = dir // of prepare-drive
	case Fstab(env).Added(parent):
		d.Mount = parent
	case filepath.Base(dir) != string(ChunkServer):
	case IsMountPoint(env, parent), uuid.Validate(filepath.Base(parent)) == nil: // the second is hotplugd's
		d.Mount = parent
	}
	return d, errors.Join(errDisks, errFstab)
}

// Stop stops the daemon of a unit, or without systemd the one that has locked a directory.
func Stop(ctx context.Context, env *cmdutil.Env, unit, dir string) error {
	if host.HasUnit(ctx, env, unit) {
		return systemd.Stop(ctx, unit)
	}
	return terminate(ctx, dir)
}

func terminate(ctx context.Context, dir string) error {
	if pid, held := lockfile.Held(filepath.Join(dir, host.LockName)); held && pid > 0 {
		_ = syscall.Kill(pid, syscall.SIGTERM) // it may have just exited
	}
	stopped, err := plan.AwaitWithin(ctx, stopTimeout, func() (bool, error) { return !Running(dir), nil })
	if err == nil && !stopped {
		return fmt.Errorf("the daemon in %s is still running; stop it", dir)
	}
	return err
}

// Header returns the LUKS header of the disk if that is mounted. Only then is its content known.
func (d Disk) Header(ctx context.Context) (luks.Device, bool) {
	device := drive.MountedDisk(d.Mount)
	if device == "" {
		return luks.Device{}, false
	}
	content, _ := device.Probe(ctx) // a failed disk cannot be erased
	for _, v := range content.Volumes {
		if at, _ := device.MountedAt(v); v.Encrypted() && at == d.Mount {
			header, err := device.Header(ctx, v)
			return header, err == nil
		}
	}
	return luks.Device{}, false
}

// Release unmounts a disk, now and for later boots. It detaches a failed one from processes that
// are stuck on it.
func (d Disk) Release(ctx context.Context, env *cmdutil.Env, failed bool) (warnings []string, err error) {
	if Managed(ctx, env) {
		if err := systemd.Stop(ctx, systemd.Disk(d.Mount)); err != nil {
			return nil, err
		}
	}
	header, _ := d.Header(ctx)
	if err = drive.Unmount(d.Mount); errors.Is(err, unix.EBUSY) && failed {
		err = unix.Unmount(d.Mount, unix.UMOUNT_NOFOLLOW|unix.MNT_DETACH)
	}
	if err != nil {
		return nil, err
	}
	if err := drive.CloseVolume(ctx, cmp.Or(header.UUID, d.UUID)); err != nil {
		warnings = append(warnings, fmt.Sprintf("the encrypted device stays open until the next boot: %v", err))
	}
	if err := errors.Join(d.Forget(env), Fstab(env).Remove(d.Mount)); err != nil {
		return warnings, err
	}
	if err := drive.RemoveMountPoint(d.Mount); err != nil {
		warnings = append(warnings, err.Error())
	}
	return warnings, nil
}

// emptiness is the check that lets only a mounted file system without files pass.
func emptiness(mount string) gate.Check {
	return gate.Check{Question: mount + " is empty", Run: func(context.Context) gate.Verdict {
		switch empty, err := drive.IsEmpty(mount); {
		case err != nil, !(Disk{Mount: mount}).Mounted():
			return gate.Unknown(err)
		case !empty:
			return gate.Needed(fmt.Errorf("%s contains other files", mount))
		}
		return gate.Clear()
	}}
}

// Erase opens the gate for destroying all that is in a directory, under the name of a subject.
func (g Guard) Erase(ctx context.Context, subject, dir string) (gate.Permit, error) {
	h := Search(ctx, dir)
	h.id = subject
	checks := g.erasure(dir, h)
	return refuse(gate.Open(ctx, subject, checks[0], checks[1:]...))
}

// DeleteDir deletes a directory with a server's data. The permit's subject is its path.
func DeleteDir(permit gate.Permit, dir string) error {
	if err := permit.Covers(dir); err != nil {
		return err
	}
	return os.RemoveAll(dir)
}
