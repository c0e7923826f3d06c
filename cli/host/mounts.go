package host

import (
	"errors"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"

	"pstorage/cli/cmdutil"
	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
	"pstorage/target/fuse"
)

// SourcePrefix may begin what a mount of a cluster has as its device: pstorage://CLUSTER.
const SourcePrefix = "pstorage://"

// MountAt returns the mount that a path lies in: the last one made on the longest part of the path.
func MountAt(all []*mountinfo.Info, path string) (found mountinfo.Info) {
	for _, m := range all {
		if Within(path, m.Mountpoint) && len(m.Mountpoint) >= len(found.Mountpoint) {
			found = *m
		}
	}
	return found
}

// Within reports whether a path is a directory or lies below it.
func Within(path, dir string) bool {
	return path == dir || strings.HasPrefix(path, strings.TrimSuffix(dir, "/")+"/")
}

// InMount returns the cluster's own path of a file or directory that was named by its path in a
// mount, and has the command use that cluster unless another one was named. ok is false if the name
// is no such path. With -c or -b, a relative name is one of the cluster, wherever the command is
// run.
func InMount(env *cmdutil.Env, name string) (path string, ok bool) {
	if !filepath.IsAbs(name) && (env.NamedCluster() != "" || len(env.Servers) > 0) {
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
	env.DropDefaultCluster()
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

const (
	// mountServersName is the file in a mount's state directory that lists the addresses given with
	// -b. The mount table has only the cluster's name, which discovery may not know.
	mountServersName = "servers"
	maxMountServers  = 64 << 10 // bytes
)

// MountState returns the state directory of the mount at dir.
func MountState(env *cmdutil.Env, dir string) string {
	return filepath.Join(env.Layout().Lib, "mounts", url.PathEscape(dir))
}

// RecordMountServers saves the addresses given with -b for commands that name a path in the mount.
func RecordMountServers(env *cmdutil.Env, state string) error {
	file := filepath.Join(state, mountServersName)
	if len(env.Servers) > 0 {
		return os.WriteFile(file, []byte(strings.Join(env.Servers, "\n")+"\n"), 0o644)
	}
	if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// useMount has the command use the cluster of mount m, at the addresses that the mount was given
// unless the command has its own. It fails if another cluster was named.
func useMount(env *cmdutil.Env, all []*mountinfo.Info, m mountinfo.Info) bool {
	if !Use(env, strings.TrimPrefix(m.Source, SourcePrefix)) {
		return false
	}
	for _, same := range all { // m may be a bind mount
		if len(env.Servers) == 0 && same.Major == m.Major && same.Minor == m.Minor {
			env.Servers = mountServers(env, same.Mountpoint)
		}
	}
	return true
}

// mountServers returns what RecordMountServers has saved. Without that, discovery is used.
func mountServers(env *cmdutil.Env, dir string) []string {
	text, _ := smallfile.Read(filepath.Join(MountState(env, dir), mountServersName), maxMountServers)
	return strings.Fields(string(text))
}
