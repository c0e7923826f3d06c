package ploop

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/google/uuid"
	"github.com/moby/sys/mountinfo"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/cli/cmdutil"
	"pstorage/cli/host"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	ploopimage "pstorage/ploop/image"
	"pstorage/ploop/namespace"
	"pstorage/target/fuse"
)

// ClusterDisks has the ploop disks that lie in the mount of a cluster. It implements
// Clusters.
type ClusterDisks struct {
	Env    *cmdutil.Env
	source string // of the mount; empty: none was named yet
	Opened *namespace.Disks
	Closer cmdutil.Closers
}

// Disks implements Clusters.
func (c *ClusterDisks) Disks(path string) (*namespace.Disks, string, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, "", err
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, "", err
	}
	m := host.MountAt(all, path)
	if m.FSType != fuse.TypeName {
		return nil, "", nil
	}
	if c.source == "" {
		if host.UseMount(c.Env, all, m) {
			err = c.Open()
		}
		c.source = m.Source
	}
	if err == nil && (c.Opened == nil || c.source != m.Source) {
		err = cmdutil.Usagef("%s: a command works with one cluster, and that is another one", path)
	}
	return c.Opened, filepath.Join(m.Root, strings.TrimPrefix(path, m.Mountpoint)), err
}

func (c *ClusterDisks) Open() error {
	meta, closer, err := c.Env.Connect()
	if err != nil {
		return err
	}
	c.Closer.Add(closer.Close)
	all, ok := meta.(files.Meta)
	if !ok {
		return errors.New("these metadata servers know no files")
	}
	identity := blockstore.Identity{ID: uuid.New(), Incarnation: 1}
	store, err := c.Env.Admin().BlockClientAs(identity)
	if err != nil {
		return err
	}
	c.Closer.Add(store.Close)
	names := files.NewClient(files.Config{Meta: all, Store: store, Identity: identity, RoomWait: cmdutil.Forever,
		Logger: slog.New(slog.NewTextHandler(c.Env.Err, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	c.Closer.Add(names.Close)
	c.Opened = namespace.New(names)
	return nil
}

// Folder returns the folder of a ploop disk.
func (c *ClusterDisks) Folder(ctx context.Context, dir string) (ploop.Files, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	disks, inCluster, err := c.Disks(dir)
	if err != nil || disks == nil {
		return ploop.Folder(dir), err
	}
	return disks.Folder(ctx, inCluster)
}

// PloopError returns an error with the exit code that it has in this command.
func PloopError(err error) error {
	switch {
	case errors.Is(err, fs.ErrExist), errors.Is(err, ploopimage.ErrBusy):
		return cmdutil.Coded(cmdutil.ExitRefused, err)
	case errors.Is(err, ploop.ErrNoSnapshot), errors.Is(err, fs.ErrNotExist):
		return cmdutil.Coded(cmdutil.ExitNotFound, err)
	case errors.Is(err, descriptor.ErrInvalid), errors.Is(err, ploopimage.ErrDamaged):
		return cmdutil.Coded(cmdutil.ExitDamaged, err)
	}
	return err
}
