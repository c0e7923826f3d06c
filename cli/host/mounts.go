package host

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"

	"pstorage/cli/cmdutil"
	"pstorage/meta/discovery"
	"pstorage/target/fuse"
)

// SourcePrefix may begin what a mount of a cluster has as its device: pstorage://CLUSTER.
const SourcePrefix = "pstorage://"

// MountAt returns the mount that a path lies in: the last one made on the longest part of the path.
func MountAt(all []*mountinfo.Info, path string) (found mountinfo.Info) {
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

// InMount returns the cluster's own path of a file or folder that was named by its path in a mount,
// and has the command use that cluster unless another one was named. ok is false if the name is no
// such path. With -c or -b, a relative name is one of the cluster, wherever the command is run.
func InMount(env *cmdutil.Env, name string) (path string, ok bool) {
	if !filepath.IsAbs(name) && (env.Cluster != "" || len(env.Servers) > 0) {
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
	m := MountAt(all, absolute)
	if m.FSType != fuse.TypeName { // it may lead there, as /vz/private does
		if target, err := filepath.EvalSymlinks(absolute); err == nil {
			absolute, m = target, MountAt(all, target)
		}
	}
	if m.FSType != fuse.TypeName || !useMount(env, all, m) {
		return "", false
	}
	return filepath.Join(m.Root, strings.TrimPrefix(absolute, m.Mountpoint)), true
}

// Use has the command use a cluster: one with a name, or that of a metadata server. It fails if
// another cluster was named.
func Use(env *cmdutil.Env, cluster string) bool {
	if discovery.CheckName(cluster) != nil { // the address of a server
		if env.Cluster != "" || len(env.Servers) > 0 {
			return slices.Contains(env.Servers, cluster)
		}
		env.Servers = []string{cluster}
		return true
	}
	if env.Cluster != "" && env.Cluster != cluster {
		return false
	}
	env.Cluster = cluster
	return true
}

// FstabOptions belong in every line of /etc/fstab. systemd then mounts after the network and this
// host's servers have started, and unmounts before they stop.
const FstabOptions = "_netdev,x-systemd.after=pstorage-servers.target"
