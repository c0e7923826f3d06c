//go:build e2e

package upgrade

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// here is the path of a cluster's folder for its daemons. They run in that folder, so that paths
// which they store, such as a write journal's, are right wherever the folder is unpacked.
const here = "/proc/self/cwd"

// hostID is the name under which the host's iSCSI targets are registered, as the test may run on
// any machine.
const hostID = "upgraded"

// kind is a cluster in testdata.
type kind struct {
	name    string // of its archive
	daemons bool   // a process for each role, with write journals; otherwise all roles in one process
	killed  bool   // by SIGKILL, with writes in flight
	closed  bool   // it requires certificates, and has files, a ploop disk and a console account
	ha      bool   // its host takes part in high availability and serves a resource; the target is stopped
	packed  bool   // it has an erasure-coded volume with a snapshot and later writes
}

var kinds = map[*release][]kind{
	first: {
		{name: "one-process"},
		{name: "one-process-killed", killed: true},
		{name: "daemons", daemons: true},
		{name: "daemons-killed", daemons: true, killed: true},
	},
	second: {
		{name: "one-process"},
		{name: "closed-killed", daemons: true, killed: true, closed: true},
		{name: "closed-ha", daemons: true, closed: true, ha: true},
	},
	third: {
		{name: "one-process"},
		{name: "closed-killed", daemons: true, killed: true, closed: true},
	},
	fourth: {
		{name: "packed", daemons: true, packed: true},
		{name: "closed-killed", daemons: true, killed: true, closed: true, packed: true},
	},
	fifth: {
		{name: "closed-ha", daemons: true, closed: true, ha: true},
		{name: "closed-killed", daemons: true, killed: true, closed: true, packed: true},
	},
	sixth: {
		{name: "closed-killed", daemons: true, killed: true, closed: true, packed: true},
	},
}

// host runs a cluster of either kind in the current folder.
type host struct {
	t       *testing.T
	binary  string
	up      *cluster.Up
	daemons *cluster.Cluster
}

// enter makes a folder the current one. Commands then look for a cluster's configuration there.
func enter(t *testing.T, dir string) {
	t.Helper()
	t.Chdir(dir)
	t.Setenv("PSTORAGE_ROOT", here)
}

// start starts the cluster in the current folder, or creates one.
func start(t *testing.T, binary string, k kind, there bool) *host {
	t.Helper()
	h := &host{t: t, binary: binary}
	var err error
	switch ctx := eventually.Context(t); {
	case !k.daemons:
		h.up, err = cluster.StartUp(ctx, binary, filepath.Join(here, "data"))
	case there:
		h.daemons, err = cluster.Open(ctx, binary, here, options(k))
	default:
		h.daemons, err = cluster.New(ctx, binary, here, options(k))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.kill)
	return h
}

// options returns the options of the cluster of daemons. Each daemon has a loopback address that no
// other test uses.
func options(k kind) cluster.Options {
	addresses := map[string]string{"mds1": "127.76.65.1", "cs1": "127.76.65.11", "cs2": "127.76.65.12", "cs3": "127.76.65.13"}
	return cluster.Options{Journal: 32, Closed: k.closed, Consoles: k.closed, Place: func(name string) cluster.Place {
		if ip := addresses[name]; ip != "" {
			return cluster.Place{IP: ip}
		}
		return cluster.Place{IP: "127.76.65.21"}
	}}
}

// admin runs a command that has to succeed, and returns its output.
func (h *host) admin(args ...string) string {
	h.t.Helper()
	out, err := h.try("", args...)
	if err != nil {
		h.t.Fatal(err)
	}
	return out
}

func (h *host) try(input string, args ...string) (string, error) {
	ctx := eventually.Context(h.t)
	if h.up != nil {
		return h.up.Run(ctx, input, append([]string{"-c", "local"}, args...)...)
	}
	return h.daemons.RunWith(ctx, input, args...)
}

func (h *host) nbd(name string) string {
	if h.up != nil { // it prints a line for each volume that it has created
		server, _, _ := strings.Cut(strings.TrimPrefix(h.up.URL("nbd://"), "nbd://"), "/")
		return "nbd://" + server + "/" + name
	}
	return h.daemons.NBD(name)
}

// stop stops all daemons in order.
func (h *host) stop() {
	h.t.Helper()
	var err error
	if h.up != nil {
		_, err = h.up.Stop()
	} else {
		err = h.daemons.Stop()
	}
	if err != nil {
		h.t.Fatal(err)
	}
}

// kill kills all daemons that still run at once, as a crash does.
func (h *host) kill() {
	processes := []*cluster.Process{}
	if h.up != nil && h.up.Process != nil {
		processes = append(processes, h.up.Process)
	}
	if h.daemons != nil {
		processes = h.daemons.Processes()
	}
	for _, p := range processes {
		if !p.Ended() {
			_ = p.Signal(syscall.SIGKILL) // all at the same time; Kill waits for each to end
		}
	}
	for _, p := range processes {
		p.Kill()
	}
}
