package host

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/cli/cmdutil"
	"pstorage/cs"
	"pstorage/cs/advice"
	"pstorage/meta"
	"pstorage/meta/discovery"
)

// ClusterName returns the cluster of the metadata server in a directory, or "".
func ClusterName(dir string) string {
	name, _ := meta.ClusterOf(dir)
	return name
}

// NewServer does the checks that make-mds and make-cs share, and returns the absolute path of the
// directory.
func NewServer(env *cmdutil.Env, dir string) (string, error) {
	if err := env.NeedCluster(); err != nil {
		return "", err
	}
	if err := discovery.CheckName(env.Cluster); err != nil {
		return "", cmdutil.Coded(cmdutil.ExitUsage, err)
	}
	return cmdutil.Absolute(dir)
}

// OwnDir returns the given directory, or else the directory of the only server of this kind that
// was made on this machine for the cluster. If there are several, it ignores those whose
// directories were deleted, which happens after a server was removed from the cluster.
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
		return "", cmdutil.Usagef("no directory specified, and this host has %d servers of this type; use -r DIR (see list-services)", len(all))
	}
	return checkDir(env, all[0].Dir, kind)
}

var errNoServer = errors.New("directory does not exist")

// checkDir checks that the directory holds a server of the cluster. So a mistyped path is not
// created, no lock file is left where make-mds needs an empty directory, and no server of another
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
	if env.Cluster != cluster {
		env.DropDefaultCluster()
	}
	if err == nil && env.Cluster != "" && env.Cluster != cluster {
		return "", cmdutil.Usagef("the server in %s belongs to cluster %s, not %s", dir, cluster, env.Cluster)
	}
	return dir, nil
}

// ClusterOf returns the name of the cluster for which the directory's server was made.
func ClusterOf(dir, kind string) (string, error) {
	if kind == "mds" {
		return meta.ClusterOf(dir)
	}
	id, err := cs.LoadIdentity(dir)
	return id.Cluster, err
}

// recordedService finds the server that was made in a directory, for any cluster, in the records
// that this machine has outside of the directory; nil: there is none.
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

// SameDir reports whether two paths lead to the same directory.
func SameDir(a, b string) bool {
	if filepath.Clean(a) == filepath.Clean(b) {
		return true
	}
	atA, errA := filepath.EvalSymlinks(a)
	atB, errB := filepath.EvalSymlinks(b)
	return errA == nil && errB == nil && atA == atB
}

var kindNames = map[string]string{"cs": "chunk server", "mds": "metadata server"}

// explainMissing tells the administrator what to do if a server's directory has no server in it.
// Almost always its disk is not mounted.
func explainMissing(env *cmdutil.Env, dir, kind string, why error) error {
	if s, cluster := recordedService(env, dir); s != nil && s.Kind == kind {
		return cmdutil.Usagef("the data of %s %d of cluster %s is missing from %s; check that its disk is mounted, and start "+
			"the server again (make-%s would create a new, empty server)",
			kindNames[kind], s.ID, cluster, dir, kind)
	}
	return cmdutil.Usagef("%w; use make-%s to create a server", why, kind)
}

// CheckUnregistered refuses a directory in which another chunk server was made that is still part
// of its cluster. Perhaps only its disk is not mounted.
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
			fmt.Errorf("the data of chunk server %d of cluster %s is missing from %s; check that its disk is mounted, or if "+
				"the server is no longer needed, delete its line from %s and try again", s.ID, cluster, dir, list))
	}
	all, err := env.Admin().ChunkServers(ctx)
	if err != nil || !slices.ContainsFunc(all, func(c views.CS) bool { return uint64(c.ID) == s.ID && c.Status != "dropped" }) {
		return err
	}
	return cmdutil.Coded(cmdutil.ExitRefused,
		fmt.Errorf("the data of chunk server %d is missing from %s; check that its disk is mounted, and start the server with "+
			"csd\n"+
			"if the data is permanently lost, run \"rm-cs -f %d\" and try again\n"+
			"if the disk has moved to another host, delete the server's line from %s",
			s.ID, dir, s.ID, list))
}

// WarnOfDisks says what is wrong with the disks of a new chunk server.
func WarnOfDisks(env *cmdutil.Env, o cs.CreateOptions) {
	all, _ := ReadServices(env.Layout()) // then there are fewer warnings
	var others []string
	for _, s := range without(all, o.Dir) {
		if s.Kind == "cs" {
			others = append(others, s.Dir)
		}
	}
	here := advice.ThisHost()
	env.Warn(here.OfServer(o.Dir, others))
	if o.Journal != "" {
		env.Warn(here.OfSSD(o.Journal, []string{o.Dir}))
	}
}

// IsChunkServerFile reports whether csd creates an entry with this name in its directory.
func IsChunkServerFile(name string) bool {
	return cs.IsOwnFile(name) || slices.Contains([]string{AddressName, PlaceName, LockName}, name)
}

// CopyMarkName is a file in a copy of a metadata server that is not in charge yet. It tells such a
// copy from a backup.
const CopyMarkName = "moving"

// IsMetadataFile reports whether a name in a metadata server's directory belongs to the server.
func IsMetadataFile(name string) bool {
	return meta.IsOwnFile(FinalName(name)) || name == LockName || name == CopyMarkName
}

// FinalName returns the name that a temporary file of an interrupted replacement was to get. It
// returns any other name unchanged.
func FinalName(name string) string {
	if rest, hidden := strings.CutPrefix(name, "."); hidden {
		if final := strings.TrimRight(rest, "0123456789"); final != rest {
			return final
		}
	}
	return name
}
