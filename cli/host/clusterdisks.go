package host

import (
	"context"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"

	"pstorage/admin"
	"pstorage/cli/cmdutil"
	"pstorage/ploop"
	"pstorage/target/fuse"
)

// ClusterDisks opens the directories of ploop disks. It bypasses the mount of a cluster: the data
// takes a shorter path, and the images' leases keep other hosts away.
type ClusterDisks struct {
	Env *cmdutil.Env

	source string // of the mount; empty: none was named yet
	opened *admin.PloopDisks
}

// Disks returns the disks of the cluster in whose mount an absolute path lies, and the path in the
// cluster; nil: it lies in no mount.
func (c *ClusterDisks) Disks(path string) (*admin.PloopDisks, string, error) {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, "", err
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return nil, "", err
	}
	m := MountAt(all, path)
	if m.FSType != fuse.TypeName {
		return nil, "", nil
	}
	if c.source == "" {
		if useMount(c.Env, all, m) {
			c.opened, err = c.Env.Admin().OpenPloopDisks()
		}
		c.source = m.Source
	}
	if err == nil && (c.opened == nil || c.source != m.Source) {
		err = cmdutil.Usagef("%s is in a different cluster; a command can access only one cluster", path)
	}
	return c.opened, filepath.Join(m.Root, strings.TrimPrefix(path, m.Mountpoint)), err
}

// Directory returns the directory of a ploop disk, in a cluster or not.
func (c *ClusterDisks) Directory(ctx context.Context, dir string) (ploop.Files, error) {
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

// Close closes the disks in the cluster.
func (c *ClusterDisks) Close() error { return c.opened.Close() }
