package daemon

import (
	"os/user"
	"path/filepath"
	"strconv"

	"pstorage/cli/cmdutil"
	"pstorage/target"
)

// nbdSocketName is the name of targetd's local socket in the cluster's runtime directory. The
// Proxmox VE plugin knows it too.
const nbdSocketName = "nbd.sock"

// localSockets returns the settings of targetd's Unix sockets. Only the host's main daemon, which
// uses the default state directory, gets the local socket. Otherwise its clients could end up with
// a temporary daemon that was started during a restart.
func (f *NBDFlags) localSockets(env *cmdutil.Env, state string) (s target.LocalSockets, err error) {
	if layout := env.Layout(); filepath.Clean(state) == filepath.Join(layout.Lib, "targetd") {
		s.Path = filepath.Join(layout.Run, nbdSocketName)
	}
	if f.group == "" {
		return s, nil
	}
	number := f.group
	if group, err := user.LookupGroup(f.group); err == nil {
		number = group.Gid
	}
	id, err := strconv.ParseUint(number, 10, 31)
	if err != nil {
		return s, cmdutil.Usagef("--nbd-socket-group %s: no such group; specify a group name or a numeric ID", f.group)
	}
	s.Group = new(int(id))
	return s, nil
}
