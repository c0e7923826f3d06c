package cluster

import (
	"net"
	"net/url"
	"slices"
	"strings"

	"pstorage/itest/harness/hosts"
	"pstorage/itest/harness/ports"
)

// Place is where a process runs: its address, and the beginning of the command line that runs it
// there.
type Place struct {
	IP    string
	Enter []string
}

const (
	loopback    = "127.0.0.1"
	targetsName = "targetd"
	// Ports on separate hosts, where no other process listens.
	mdsPort = "2510"
	csPort  = "2520"
)

// Local returns a place on this machine's loopback, given the beginning of its command lines.
func Local(enter ...string) Place { return Place{IP: loopback, Enter: slices.Clip(enter)} }

// On returns the place of a network namespace.
func On(h *hosts.Host) Place { return Place{IP: h.Address(), Enter: h.Enter()} }

// Named returns the place with its own host name.
func (p Place) Named(name string) Place {
	return p.then("unshare", "--uts", "sh", "-c", `echo "$0" >/proc/sys/kernel/hostname && exec "$@"`, name)
}

// With returns the place with further environment variables.
func (p Place) With(env ...string) Place { return p.then("env").then(env...) }

// then leaves no spare capacity, because callers append to Enter.
func (p Place) then(words ...string) Place {
	return Place{p.IP, slices.Clip(slices.Concat(p.Enter, words))}
}

// Place returns where a daemon runs, or the place of a named host.
func (c *Cluster) Place(name string) Place {
	at := Local()
	if c.options.Place != nil {
		at = c.options.Place(name).then()
	} else if len(c.options.Hosts) > 0 {
		h := c.host(name)
		if at = On(h.On); h.Name != "" {
			at = at.Named(h.Name)
		}
	}
	if env := c.options.DaemonEnv[name]; env != nil {
		return at.With(env...)
	}
	return at
}

func (p Place) address(port string) string { return net.JoinHostPort(p.IP, port) }

// flags returns the flags of daemons at this place.
func (p Place) flags() []string {
	if p.IP == loopback {
		return nil
	}
	return []string{"--insecure-network"}
}

// pair returns an address with a free port. The next port is free as well.
func (p Place) pair() (string, error) {
	if p.IP != loopback {
		return p.address(mdsPort), nil
	}
	return ports.FreePair()
}

// nbdAddress returns the address at which a targetd serves NBD: HOST:PORT or unix:PATH.
func nbdAddress(targets *Process) string {
	if tcp := targets.URL("nbd://"); tcp != "" {
		return strings.TrimSuffix(strings.TrimPrefix(tcp, "nbd://"), "/")
	}
	uri, err := url.Parse(targets.URL("nbd+unix://"))
	if err != nil {
		return ""
	}
	return "unix:" + uri.Query().Get("socket")
}

// NBDOf returns the URI of a volume at a targetd.
func NBDOf(targets *Process, volume string) string {
	if path, isUnix := strings.CutPrefix(nbdAddress(targets), "unix:"); isUnix {
		return "nbd+unix:///" + volume + "?socket=" + path
	}
	return "nbd://" + nbdAddress(targets) + "/" + volume
}
