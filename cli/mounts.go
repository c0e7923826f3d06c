package cli

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"

	"pstorage/meta/discovery"
	"pstorage/target/fuse"
)

// sourcePrefix may begin what a mount of a cluster has as its device: pstorage://CLUSTER.
const sourcePrefix = "pstorage://"

// mountAt returns the mount that a path lies in: the last one made on the longest part of the path.
func mountAt(all []*mountinfo.Info, path string) (found mountinfo.Info) {
	for _, m := range all {
		if within(path, m.Mountpoint) && len(m.Mountpoint) >= len(found.Mountpoint) {
			found = *m
		}
	}
	return found
}

// within reports whether a path is a folder or lies below it.
func within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// inMount returns the cluster's own path of a file or folder that was named by its path in a mount,
// and has the command use that cluster unless another one was named. ok is false if the name is no
// such path. With -c or -b, a relative name is one of the cluster, wherever the command is run.
func (a *app) inMount(name string) (path string, ok bool) {
	if !filepath.IsAbs(name) && (a.cluster != "" || len(a.servers) > 0) {
		return "", false
	}
	absolute, err := filepath.Abs(name)
	if err != nil {
		return "", false
	}
	all, err := mountinfo.GetMounts(nil)
	if err != nil {
		return "", false
	}
	m := mountAt(all, absolute)
	if m.FSType != fuse.TypeName { // it may lead there, as /vz/private does
		if target, err := filepath.EvalSymlinks(absolute); err == nil {
			absolute, m = target, mountAt(all, target)
		}
	}
	if m.FSType != fuse.TypeName || !a.useMount(all, m) {
		return "", false
	}
	return filepath.Join(m.Root, strings.TrimPrefix(absolute, m.Mountpoint)), true
}

// use has the command use a cluster: one with a name, or that of a metadata server. It fails if
// another cluster was named.
func (a *app) use(cluster string) bool {
	if discovery.CheckName(cluster) != nil { // the address of a server
		if a.cluster != "" || len(a.servers) > 0 {
			return slices.Contains(a.servers, cluster)
		}
		a.servers = []string{cluster}
		return true
	}
	if a.cluster != "" && a.cluster != cluster {
		return false
	}
	a.cluster = cluster
	return true
}
