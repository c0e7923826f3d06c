package drive

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/cs/luks"
	"pstorage/internal/gate"
	"pstorage/internal/lockfile"
	"pstorage/internal/smallfile"
)

// Container is the path of a file that holds an encrypted file system, for a host that has no disk
// to spare. Cryptsetup attaches it to a loop device while it is open.
type Container string

// Exists reports whether the container was created. It is complete if it exists.
func (c Container) Exists() bool {
	info, err := os.Stat(string(c))
	return err == nil && info.Mode().IsRegular()
}

// loadLoopDriver is for hosts that do not load the module on demand.
func loadLoopDriver(ctx context.Context) {
	if _, err := os.Stat("/dev/loop-control"); err != nil {
		_, _ = run(ctx, "", "modprobe", "loop") // cryptsetup reports its absence
	}
}

// lock keeps other processes from creating or opening the containers of a directory. Cryptsetup
// locks the file itself.
func (c Container) lock(ctx context.Context) (*os.File, error) {
	dir, err := os.Open(filepath.Dir(string(c)))
	if err != nil {
		return nil, err
	}
	if err := lockfile.Await(ctx, dir, lockTimeout); err != nil {
		return nil, errors.Join(fmt.Errorf("%s is %w: %w", c, ErrInUse, err), dir.Close())
	}
	return dir, nil
}

// Create creates the container unless it exists. All of its space is reserved, because a full host
// file system would cause I/O errors inside. o.Keys must not be empty.
func (c Container) Create(ctx context.Context, size int64, o Options) error {
	if err := os.MkdirAll(filepath.Dir(string(c)), 0o755); err != nil {
		return err
	}
	lock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	if c.Exists() {
		return nil
	}
	loadLoopDriver(ctx)
	partial := Container(string(c) + unfinishedSuffix)
	if err := partial.remove(ctx); err != nil {
		return err
	}
	if err := partial.fill(ctx, size, o); err != nil {
		return errors.Join(err, partial.remove(context.WithoutCancel(ctx)))
	}
	return errors.Join(os.Rename(string(partial), string(c)), smallfile.SyncDir(lock.Name()))
}

func (c Container) fill(ctx context.Context, size int64, o Options) error {
	file, err := os.OpenFile(string(c), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := unix.Fallocate(int(file.Fd()), 0, 0, size); err != nil {
		return fmt.Errorf("cannot reserve the space of %s: %w", c, err)
	}
	return errors.Join(o.fill(ctx, string(c)), file.Sync())
}

// Header returns the container's LUKS header.
func (c Container) Header(ctx context.Context) (luks.Device, error) {
	id, err := run(ctx, "", "cryptsetup", "luksUUID", string(c))
	return luks.Device{Path: string(c), UUID: strings.TrimSpace(id)}, err
}

// Mount checks the container's file system and mounts it at a directory, unless one is mounted
// there.
func (c Container) Mount(ctx context.Context, keys luks.Ring, dir string) error {
	lock, err := c.lock(ctx)
	if err != nil {
		return err
	}
	defer lock.Close()
	if mounted, _, err := MountState(dir); mounted || err != nil {
		return err
	}
	loadLoopDriver(ctx)
	header, err := c.Header(ctx)
	if err != nil {
		return err
	}
	return (&Claim{Keys: keys, Check: true}).mountDevice(ctx, Volume{UUID: header.UUID, Type: luks.Type}, header.Path, dir)
}

// Delete closes and deletes the container, which must not be mounted. The permit's subject is its
// path.
func (c Container) Delete(ctx context.Context, permit gate.Permit) error {
	if err := permit.Covers(string(c)); err != nil {
		return err
	}
	return c.remove(ctx)
}

func (c Container) remove(ctx context.Context) error {
	if !c.Exists() {
		return nil
	}
	if header, err := c.Header(ctx); err == nil { // an unfinished one may have none
		if err := CloseVolume(ctx, header.UUID); err != nil {
			return err
		}
	}
	return os.Remove(string(c))
}
