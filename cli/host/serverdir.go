package host

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/meta"
	"pstorage/meta/discovery"
)

// ClusterName returns the cluster of the metadata server in a directory, or "".
func ClusterName(dir string) string {
	name, _ := meta.ClusterOf(dir)
	return name
}

// NewServer does the checks that make-mds and make-cs share, and returns the absolute path of the
// folder.
func NewServer(env *cmdutil.Env, dir string) (string, error) {
	if err := env.NeedCluster(); err != nil {
		return "", err
	}
	if err := discovery.CheckName(env.Cluster); err != nil {
		return "", cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	return cmdutil.Absolute(dir)
}

// OwnDir returns the given folder, or else the folder of the only server of this kind that was
// made on this machine for the cluster. If there are several, it ignores those whose folders were
// deleted, which happens after a server was removed from the cluster.
func OwnDir(env *cmdutil.Env, dir, kind string) (string, error) {
	if dir != "" {
		return checkDir(env, dir, kind)
	}
	if err := env.NeedCluster(); err != nil {
		return "", err
	}
	all, err := ReadServices(env.Layout())
	if err != nil {
		return "", err
	}
	all = slices.DeleteFunc(all, func(s Service) bool { return s.Kind != kind })
	if len(all) > 1 {
		all = slices.DeleteFunc(all, func(s Service) bool { _, err := checkDir(env, s.Dir, kind); return err != nil })
	}
	if len(all) != 1 {
		return "", cmdutil.Usagef("which folder? Name it with -r DIR (%d were made here; list-services shows them)", len(all))
	}
	return checkDir(env, all[0].Dir, kind)
}

var errNoServer = errors.New("there is no such folder")

// checkDir checks that the folder holds a server of the cluster. So a mistyped path is not
// created, no lock file is left where make-mds needs an empty folder, and no server of another
// cluster is started or recovered.
func checkDir(env *cmdutil.Env, dir, kind string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if !cmdutil.IsDir(dir) {
		return "", explainMissing(env, dir, kind, fmt.Errorf("%s: %w", dir, errNoServer))
	}
	cluster, err := ClusterOf(dir, kind)
	if errors.Is(err, meta.ErrNoServer) || errors.Is(err, cs.ErrNoIdentity) {
		return "", explainMissing(env, dir, kind, err)
	}
	if err == nil && env.Cluster != "" && env.Cluster != cluster {
		return "", cmdutil.Usagef("the server in %s is of cluster %s, not of %s", dir, cluster, env.Cluster)
	}
	return dir, nil
}

// ClusterOf returns the name of the cluster for which the folder's server was made.
func ClusterOf(dir, kind string) (string, error) {
	if kind == "mds" {
		return meta.ClusterOf(dir)
	}
	id, err := cs.LoadIdentity(dir)
	return id.Cluster, err
}
