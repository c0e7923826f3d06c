package cli

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"strings"

	"github.com/google/uuid"
	"github.com/moby/sys/mountinfo"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/ploop"
	"pstorage/ploop/namespace"
	"pstorage/target/fuse"
)

// clusterDisks has the ploop disks that lie in the mount of a cluster. It implements
// ploopcmd.Clusters.
type clusterDisks struct {
	app    *app
	source string // of the mount; empty: none was named yet
	disks  *namespace.Disks
	closer closers
}

// Disks implements ploopcmd.Clusters.
func (c *clusterDisks) Disks(path string) (*namespace.Disks, string, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, "", err
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, "", err
	}
	m := mountAt(all, path)
	if m.FSType != fuse.TypeName {
		return nil, "", nil
	}
	if c.source == "" {
		if c.app.useMount(all, m) {
			err = c.open()
		}
		c.source = m.Source
	}
	if err == nil && (c.disks == nil || c.source != m.Source) {
		err = usagef("%s: a command works with one cluster, and that is another one", path)
	}
	return c.disks, filepath.Join(m.Root, strings.TrimPrefix(path, m.Mountpoint)), err
}

func (c *clusterDisks) open() error {
	meta, closer, err := c.app.connect(c.app)
	if err != nil {
		return err
	}
	c.closer.add(closer.Close)
	all, ok := meta.(files.Meta)
	if !ok {
		return errors.New("these metadata servers know no files")
	}
	identity := blockstore.Identity{ID: uuid.New(), Incarnation: 1}
	store, err := c.app.newBlockClientAs(meta, identity)
	if err != nil {
		return err
	}
	c.closer.add(store.Close)
	names := files.NewClient(files.Config{Meta: all, Store: store, Identity: identity, RoomWait: forever,
		Logger: slog.New(slog.NewTextHandler(c.app.err, &slog.HandlerOptions{Level: slog.LevelWarn}))})
	c.closer.add(names.Close)
	c.disks = namespace.New(names)
	return nil
}

// folder returns the folder of a ploop disk.
func (c *clusterDisks) folder(ctx context.Context, dir string) (ploop.Files, error) {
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
