package admin

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/internal/smallfile"
	"pstorage/meta/discovery"
	"pstorage/meta/targetpb"
	"pstorage/meta/trust"
	"pstorage/meta/trust/join"
	"pstorage/meta/trust/transport"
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
	if m.Shown, err = c.hostName(); m.Name == "" { // even if it is localhost, since targets were registered under that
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

// hostName returns the kernel's host name. Several nodes on one machine need different names, so
// each can have its own below its root.
func (c *Client) hostName() (string, error) {
	if c.config.Root != "" && c.config.Root != "/" {
		if name, _ := ValueOrFile("", filepath.Join(c.config.Root, "etc/hostname")); name != "" {
			return name, nil
		}
	}
	return os.Hostname()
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

// Certificate is this host's certificate for a cluster, if it has one.
type Certificate struct {
	file     *trust.File
	endpoint *transport.Endpoint
	servers  func() ([]string, error)
	log      *slog.Logger
}

// Certificate returns this host's certificate for a cluster.
func (c *Client) Certificate(ctx context.Context, cluster string, log *slog.Logger) Certificate {
	paths := discovery.Paths(c.config.Root, cluster)
	file := trust.NewFile(paths, log)
	return Certificate{file, &transport.Endpoint{Node: &trust.Node{Credentials: file.Credentials}, Log: log},
		func() ([]string, error) { return discovery.Resolve(ctx, c.config.Servers, paths) }, log}
}

// MachineIn returns a function that tells the node that this machine is in a cluster; nil: it has
// not joined.
func (c *Client) MachineIn(cluster string) func() []byte {
	file := trust.NewFile(discovery.Paths(c.config.Root, cluster), slog.New(slog.DiscardHandler))
	return func() []byte {
		c, err := file.Credentials()
		if err != nil {
			return nil
		}
		return c.Identity.Node[:]
	}
}

// renewTimeout is how long a command or a daemon waits, when it starts, for a certificate that is
// due.
const renewTimeout = 5 * time.Second

// Renew renews the certificate if it is due: the machine may have been off until it had expired. If
// that fails, the cluster says whether it is still good.
func (c Certificate) Renew(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	if err := join.RenewIfDue(ctx, c.file, c.endpoint, c.servers); err != nil {
		c.log.Debug("cannot renew the host certificate", "error", err)
	}
}

// Keep renews it whenever it is due, until the context ends.
func (c Certificate) Keep(ctx context.Context) {
	join.Keep(ctx, c.file, c.endpoint, c.servers, c.log)
}

// Expires tells when the machine's certificate expires, if it has one.
func (c Certificate) Expires() (time.Time, bool) {
	now, err := c.file.Credentials()
	if err != nil {
		return time.Time{}, false
	}
	return now.Certificate.NotAfter, true
}
