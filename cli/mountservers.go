package cli

import (
	"errors"
	"io"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
)

const (
	// mountServersName is the file in a mount's state directory that lists the addresses given with
	// -b. The mount table has only the cluster's name, which discovery may not know.
	mountServersName = "servers"
	maxMountServers  = 64 << 10 // bytes
)

// mountState returns the state directory of the mount at dir.
func (a *app) mountState(dir string) string {
	return filepath.Join(a.layout().Lib, "mounts", url.PathEscape(dir))
}

// recordMountServers saves the addresses given with -b for commands that name a path in the mount.
func (a *app) recordMountServers(state string) error {
	file := filepath.Join(state, mountServersName)
	if len(a.servers) > 0 {
		return os.WriteFile(file, []byte(strings.Join(a.servers, "\n")+"\n"), 0o644)
	}
	if err := os.Remove(file); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// useMount has the command use the cluster of mount m, at the addresses that the mount was given
// unless the command has its own. It fails if another cluster was named.
func (a *app) useMount(all []*mountinfo.Info, m mountinfo.Info) bool {
	if !a.use(strings.TrimPrefix(m.Source, sourcePrefix)) {
		return false
	}
	for _, same := range all { // m may be a bind mount
		if len(a.servers) == 0 && same.Major == m.Major && same.Minor == m.Minor {
			a.servers = a.mountServers(same.Mountpoint)
		}
	}
	return true
}

// mountServers returns what recordMountServers has saved. Without that, discovery is used.
func (a *app) mountServers(dir string) []string {
	file, err := os.Open(filepath.Join(a.mountState(dir), mountServersName))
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
