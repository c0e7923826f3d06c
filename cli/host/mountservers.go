package host

import (
	"errors"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"

	"pstorage/cli/cmdutil"
)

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
	file, err := os.Open(filepath.Join(MountState(env, dir), mountServersName))
	if err != nil {
		return nil
	}
	defer file.Close()
	text, err := io.ReadAll(io.LimitReader(file, maxMountServers))
	if err != nil {
		return nil
	}
	return strings.Fields(string(text))
}
