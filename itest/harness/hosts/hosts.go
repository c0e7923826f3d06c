// Package hosts creates network namespaces that act as hosts on a switch, and can cut them off from
// each other.
//
// # DESIGN
//
// Invariant: the package does not touch the machine's own network, and leaves nothing behind. The
// namespaces have no names: each exists as long as this process has it open, or a process runs in
// it. In the plain layout, host i has the address 10.77.0.(i+1) and is joined by a veth pair to a
// bridge in a namespace of its own, where nftables drops frames and tbf slows them down. Every
// cable of the other layouts passes through that namespace too.
//
// No goroutine outlives a call. There are no locks: only one goroutine at a time may use a Net.
package hosts

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// ErrUnable: network namespaces cannot be created on this machine.
var ErrUnable = errors.New("network namespaces cannot be made here (they need root, and the programs nsenter, ip, nft, tc)")

// commandTimeout bounds each call of ip, nft and tc.
const commandTimeout = 10 * time.Second

// Net is a number of hosts on a switch.
type Net struct {
	layout  Layout
	hosts   []*Host
	clients []*Host
	hub     space
}

// Host is a namespace with network cards.
type Host struct {
	space
	net   *Net
	index int

	address   string
	cables    []Cable
	bridge    string     // for guests; empty: it has none
	addresses []assigned // in the order in which they were added
	later     []assigned // for AddAddresses
	routes    []string   // arguments of "ip route replace"
}

// space is a network namespace. The open file keeps it in existence.
type space struct{ file *os.File }

// New creates n hosts in the plain layout.
func New(n int) (*Net, error) { return Plain.New(n) }

// New creates n hosts, all connected. The zero Layout is Plain.
func (l Layout) New(n int) (_ *Net, err error) {
	if l.wire == nil {
		l = Plain
	}
	if n < 1 || n > l.maxHosts {
		return nil, fmt.Errorf("%d hosts: must be 1 to %d", n, l.maxHosts)
	}
	for _, program := range []string{"nsenter", "ip", "nft", "tc"} {
		if _, err := exec.LookPath(program); err != nil && (program != "nft" || !l.noFilter) {
			return nil, fmt.Errorf("%w: %w", ErrUnable, err)
		}
	}
	net := &Net{layout: l}
	defer func() {
		if err != nil {
			net.Close()
		}
	}()
	if net.hub, err = newSpace(); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnable, err)
	}
	if err := net.hub.run("ip", "link", "add", "hub", "type", "bridge", "forward_delay", "0", "mcast_snooping", "0"); err != nil {
		return nil, err
	}
	if err := net.hub.run("ip", "link", "set", "hub", "up"); err != nil {
		return nil, err
	}
	if !l.noFilter {
		if err := net.hub.run("nft", "add table bridge cut; add chain bridge cut c { type filter hook forward priority 0; }"); err != nil {
			return nil, err
		}
	}
	for i := range n {
		h, err := net.newHost(i)
		if err != nil {
			return nil, err
		}
		net.hosts = append(net.hosts, h)
	}
	for i, h := range net.hosts {
		if err := h.connect(l.wire); err != nil {
			return nil, fmt.Errorf("host %d: %w", i, err)
		}
	}
	return net, nil
}

// threadNamespace is the network namespace of the calling thread.
const threadNamespace = "/proc/thread-self/ns/net"

// newSpace creates a namespace. The open file keeps it.
func newSpace() (s space, err error) {
	err = onThread(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			s.file, err = os.Open(threadNamespace)
		}
		return err
	})
	return s, err
}

// onThread calls f on a thread whose network namespace it may change, and restores that afterwards.
// The thread must not end instead: the kernel would kill every daemon that any test has started
// from it (Pdeathsig).
func onThread(f func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := os.Open(threadNamespace)
		if err != nil {
			runtime.UnlockOSThread()
			done <- err
			return
		}
		defer home.Close()
		err = f()
		// Without the privilege to return, f had none to leave either.
		if back := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); back == nil || back == unix.EPERM {
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// path returns a path of the namespace for other programs.
func (s space) path() string { return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), s.file.Fd()) }

// Enter returns the beginning of a command line that runs in the namespace.
func (s space) Enter() []string { return []string{"nsenter", "--net=" + s.path(), "--"} }

// Do calls f on a thread that is in the namespace. Sockets that f opens belong to the namespace and
// stay there, unless f opens them on goroutines of its own.
func (s space) Do(f func() error) error {
	return onThread(func() error {
		if err := unix.Setns(int(s.file.Fd()), unix.CLONE_NEWNET); err != nil {
			return err
		}
		return f()
	})
}

// run runs a command in the namespace.
func (s space) run(command ...string) error {
	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()
	line := append(s.Enter(), command...)
	if out, err := exec.CommandContext(ctx, line[0], line[1:]...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(command, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}

func (n *Net) newHost(index int) (*Host, error) {
	s, err := newSpace()
	return &Host{space: s, net: n, index: index}, err
}

// port returns the host's port on the switch.
func (h *Host) port() string { return fmt.Sprintf("port%d", h.index) }

// Address returns the host's IP address for the cluster's own traffic.
func (h *Host) Address() string { return h.address }

// Host returns host i.
func (n *Net) Host(i int) *Host { return n.hosts[i] }

// Len returns the number of hosts.
func (n *Net) Len() int { return len(n.hosts) }

// Close closes the namespaces. One in which processes run goes away with the last of them.
func (n *Net) Close() {
	for _, h := range slices.Concat(n.hosts, n.clients) {
		h.file.Close()
	}
	if n.hub.file != nil {
		n.hub.file.Close()
	}
}

// Renumber replaces all addresses of the host. Address still returns the first one that the host
// had.
func (h *Host) Renumber(addresses ...string) error {
	err := h.run("ip", "addr", "flush", "dev", "eth0")
	for _, address := range addresses {
		err = errors.Join(err, h.run("ip", "addr", "add", address+"/24", "dev", "eth0"))
	}
	return err
}
