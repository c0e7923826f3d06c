package cmdutil

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/meta/discovery"
	"pstorage/meta/smallfile"
	"pstorage/meta/targetpb"
)

// PlaceFrom returns the given value, or else the content of a file, or else "".
func PlaceFrom(given, path string) (string, error) {
	if given != "" {
		return given, nil
	}
	text, err := smallfile.ReadText(path, smallfile.DefaultLimit)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	value, err := discovery.Value(text)
	if err != nil {
		return "", Usagef("%s: %w", path, err)
	}
	return value, nil
}

// Identity is the identity of this machine in its clusters.
type Identity struct {
	Name  string // content of /etc/pstorage/host_id, or else the host's name
	Shown string // the host's name
	ID    string // created once, and independent of the name; empty: this user can neither read nor create it
	Boot  string // changes with every boot; a copy of the machine has another one
}

const BootFile = "/proc/sys/kernel/random/boot_id"

// ThisHost returns the identity of this machine.
func (env *Env) ThisHost() (m Identity, err error) {
	if m.Name, err = PlaceFrom("", env.Layout().HostID()); err != nil {
		return m, err
	}
	if m.Shown, err = os.Hostname(); m.Name == "" { // even if it is localhost, since targets were registered under that
		m.Name = m.Shown
	}
	if m.Name == "" {
		return m, err
	}
	if boot, err := os.ReadFile(BootFile); err == nil {
		m.Boot = strings.TrimSpace(string(boot))
	}
	m.ID, err = discovery.MachineID(env.Layout())
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return m, nil
	}
	return m, err
}

// Has reports whether a target is registered for this machine.
func (m Identity) Has(t *targetpb.Target) bool {
	return t.GetHost() != "" && m.As(t) == t.GetHost()
}

// As returns the name of a target's host if that is this machine, and another name otherwise.
func (m Identity) As(t *targetpb.Target) string {
	switch t.GetHostId() {
	case "":
		return m.Name
	case m.ID:
		return t.GetHost()
	}
	return ""
}

// WarnOfRefused lists the hosts that the cluster lets serve no targets, with the reasons.
func (env *Env) WarnOfRefused(hosts []*targetpb.RefusedHost) {
	for _, r := range hosts {
		fmt.Fprintf(env.Err, "warning: host %s (%s) %s (%s)\n", r.GetHost().GetName(), r.GetHost().GetAddress(), r.GetWhat(), r.GetAdvice())
	}
}
