package cli

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"pstorage/meta/discovery"
	"pstorage/target/fuse"
)

// sourcePrefix may begin what a mount of a cluster has as its device: pstorage://CLUSTER.
const sourcePrefix = "pstorage://"

// mounted is an entry of the kernel's list of mounts.
type mounted struct {
	dir    string
	root   string // the folder of the file system that it shows: not / if it is a bind mount
	kind   string
	source string
}

// readMounts returns the mounts that this process sees, in the order in which they were made.
func readMounts() ([]mounted, error) {
	text, err := os.ReadFile("/proc/self/mountinfo")
	if err != nil {
		return nil, err
	}
	return parseMounts(string(text)), nil
}

// parseMounts parses /proc/PID/mountinfo (proc_pid_mountinfo(5)).
func parseMounts(text string) (all []mounted) {
	for line := range strings.Lines(text) {
		where, what, ok := strings.Cut(line, " - ")
		place, device := strings.Fields(where), strings.Fields(what)
		if ok && len(place) > 4 && len(device) > 1 {
			all = append(all, mounted{dir: unescape(place[4]), root: unescape(place[3]), kind: device[0], source: unescape(device[1])})
		}
	}
	return all
}

// unescape replaces the octal numbers by which the kernel writes spaces and the like.
func unescape(text string) string {
	var out strings.Builder
	for {
		before, after, found := strings.Cut(text, `\`)
		out.WriteString(before)
		if !found {
			return out.String()
		}
		if len(after) >= 3 {
			if code, err := strconv.ParseUint(after[:3], 8, 8); err == nil {
				out.WriteByte(byte(code))
				text = after[3:]
				continue
			}
		}
		out.WriteByte('\\')
		text = after
	}
}

// mountAt returns the mount that a path lies in: the last one made on the longest part of the path.
func mountAt(all []mounted, path string) (found mounted) {
	for _, m := range all {
		if within(path, m.dir) && len(m.dir) >= len(found.dir) {
			found = m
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
	all, err := readMounts()
	if err != nil {
		return "", false
	}
	m := mountAt(all, absolute)
	if m.kind != fuse.TypeName { // it may lead there, as /vz/private does
		if target, err := filepath.EvalSymlinks(absolute); err == nil {
			absolute, m = target, mountAt(all, target)
		}
	}
	if m.kind != fuse.TypeName || !a.use(strings.TrimPrefix(m.source, sourcePrefix)) {
		return "", false
	}
	return filepath.Join(m.root, strings.TrimPrefix(absolute, m.dir)), true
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
