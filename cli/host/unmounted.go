package host

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/meta/discovery"
)

// recordedService finds the server that was made in a folder, for any cluster, in the records that
// this machine has outside of the folder; nil: there is none.
func recordedService(env *cmdutil.Env, dir string) (found *Service, cluster string) {
	lists, _ := filepath.Glob(ServicesFile(discovery.Paths(env.Root(), "*"))) // the pattern is good
	for _, list := range lists {
		cluster := filepath.Base(filepath.Dir(list))
		all, err := ReadServices(discovery.Paths(env.Root(), cluster))
		if err != nil {
			continue // an unreadable list does not hide the others
		}
		if i := slices.IndexFunc(all, func(s Service) bool { return SameDir(s.Dir, dir) }); i >= 0 {
			return &all[i], cluster
		}
	}
	return nil, ""
}

// SameDir reports whether two paths lead to the same folder.
func SameDir(a, b string) bool {
	if filepath.Clean(a) == filepath.Clean(b) {
		return true
	}
	atA, errA := filepath.EvalSymlinks(a)
	atB, errB := filepath.EvalSymlinks(b)
	return errA == nil && errB == nil && atA == atB
}

var kindNames = map[string]string{"cs": "chunk server", "mds": "metadata server"}

// explainMissing tells the administrator what to do if a server's folder has no server in it.
// Almost always its disk is not mounted.
func explainMissing(env *cmdutil.Env, dir, kind string, why error) error {
	if s, cluster := recordedService(env, dir); s != nil && s.Kind == kind {
		return cmdutil.Usagef("%s %d of cluster %s was made in %s, and its data are not there: "+
			"is its disk mounted? Mount it, and start the server again. make-%s would make another, empty one",
			kindNames[kind], s.ID, cluster, dir, kind)
	}
	return cmdutil.Usagef("%w; make-%s creates one", why, kind)
}

// CheckUnregistered refuses a folder in which another chunk server was made that is still part of
// its cluster. Perhaps only its disk is not mounted.
func CheckUnregistered(ctx context.Context, env *cmdutil.Env, dir string) error {
	s, cluster := recordedService(env, dir)
	if s == nil || s.Kind != "cs" {
		return nil
	}
	if _, err := cs.LoadIdentity(dir); !errors.Is(err, cs.ErrNoIdentity) {
		return nil // the server is there, and Create reports that
	}
	list := ServicesFile(discovery.Paths(env.Root(), cluster))
	if cluster != env.Cluster {
		return cmdutil.Coded(cmdutil.ExitRefused,
			fmt.Errorf("chunk server %d of cluster %s was made in %s, and its data are not there: "+
				"is its disk mounted? If it is not needed any more, take its line out of %s, and repeat this", s.ID, cluster, dir, list))
	}
	all, err := env.Admin().ChunkServers(ctx)
	if err != nil || !slices.ContainsFunc(all, func(c views.CS) bool { return uint64(c.ID) == s.ID && c.Status != "dropped" }) {
		return err
	}
	return cmdutil.Coded(cmdutil.ExitRefused,
		fmt.Errorf("chunk server %d was made in %s, and its data are not there: "+
			"is its disk mounted? Mount it, and start the server with csd. If its data are lost for "+
			"good, say so with rm-cs -f %d, and repeat this. (If it is another host's now, take its line out of %s.)",
			s.ID, dir, s.ID, list))
}
