package admin

import (
	"errors"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"pstorage/meta/discovery"
	"pstorage/meta/smallfile"
	"pstorage/meta/targetpb"
)

// ValueOrFile returns the given value, or else the content of a file, or else "".
func ValueOrFile(given, path string) (string, error) {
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
		return "", Errorf(Invalid, "%s: %w", path, err)
	}
	return value, nil
}

// Host is the identity of this machine in its clusters.
type Host struct {
	Name  string // content of /etc/pstorage/host_id, or else the host's name
	Shown string // the host's name
	ID    string // created once, and independent of the name; empty: this user can neither read nor create it
	Boot  string // changes with every boot; a copy of the machine has another one
}

// BootFile holds the ID of the current boot.
const BootFile = "/proc/sys/kernel/random/boot_id"

// ThisHost returns the identity of this machine.
func (c *Client) ThisHost() (m Host, err error) {
	if m.Name, err = ValueOrFile("", c.layout().HostID()); err != nil {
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
	m.ID, err = discovery.MachineID(c.layout())
	if errors.Is(err, fs.ErrPermission) || errors.Is(err, unix.EROFS) {
		return m, nil
	}
	return m, err
}

// Has reports whether a target is registered for this machine.
func (m Host) Has(t *targetpb.Target) bool {
	return t.GetHost() != "" && m.As(t) == t.GetHost()
}

// As returns the name of a target's host if that is this machine, and another name otherwise.
func (m Host) As(t *targetpb.Target) string {
	switch t.GetHostId() {
	case "":
		return m.Name
	case m.ID:
		return t.GetHost()
	}
	return ""
}

// warnOfRefused lists the hosts that the cluster lets serve no targets, with the reasons.
func (c *Client) warnOfRefused(hosts []*targetpb.RefusedHost) {
	for _, r := range hosts {
		c.notify(Warning, "host %s (%s) %s (%s)", r.GetHost().GetName(), r.GetHost().GetAddress(), r.GetWhat(), r.GetAdvice())
	}
}
