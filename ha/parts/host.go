package parts

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"pstorage/ha/address"
	"pstorage/ha/agent"
	"pstorage/internal/pressure"
	"pstorage/meta/hapb"
)

// ErrUnsupported means that this host cannot run a part.
var ErrUnsupported = errors.New("the version installed on this host does not support it")

// Host makes the parts of this host.
type Host struct {
	// Network gives addresses. Left returns how long this host may still hold them.
	Network *address.Network
	Left    func() time.Duration
	// Disk returns a resource's disk for a volume, which is not mapped by that.
	Disk   func(of agent.Context, volume string) Disk
	Logger *slog.Logger

	run func(ctx context.Context, env []string, command ...string) (string, error) // of tests; nil: run commands

	mu        sync.Mutex
	addresses map[string]*sharedAddress
}

// Make is an agent.Maker.
func (h *Host) Make(of agent.Context, p *hapb.Part) (agent.Part, error) {
	switch x := p.GetPart().(type) {
	case *hapb.Part_Address:
		return h.newAddress(of, x.Address)
	case *hapb.Part_Mount:
		return h.newMount(of, x.Mount)
	case *hapb.Part_Unit:
		return &unit{h, x.Unit}, nil
	case *hapb.Part_Script:
		return &script{h, of, x.Script}, nil
	}
	return nil, ErrUnsupported
}

// Links returns the interfaces on which this host has addresses of its own that others can reach.
// peers are addresses of other nodes, by which it finds out whether the interfaces work.
func (h *Host) Links(peers []netip.Addr) *hapb.Links {
	all := &hapb.Links{}
	if h.Network == nil {
		return all
	}
	links, err := h.Network.Links()
	if err != nil {
		h.Logger.Warn("cannot list this host's interfaces", "error", err)
		return all
	}
	h.Network.Watch(links, peers)
	for _, l := range links {
		link := &hapb.Link{Name: l.Name, Up: l.Up, Unplugged: h.Network.Unplugged(l)}
		for _, s := range l.Subnets {
			if !s.Addr().IsLoopback() && !s.Addr().IsLinkLocalUnicast() {
				link.Networks = append(link.Networks, s.String())
			}
			if h.Network.Isolated(s) || link.Unplugged && !h.isPlugged(links, s) {
				link.Isolated = append(link.Isolated, s.String())
			}
		}
		if len(link.Networks) > 0 && !l.Port {
			all.Links = append(all.Links, link)
		}
	}
	return all
}

// isPlugged reports whether any interface in a subnet has a working uplink.
func (h *Host) isPlugged(links []address.Link, subnet netip.Prefix) bool {
	return slices.ContainsFunc(links, func(l address.Link) bool {
		inside := slices.ContainsFunc(l.Subnets, func(s netip.Prefix) bool { return s.Masked() == subnet.Masked() })
		return inside && l.Up && !l.Port && !h.Network.Unplugged(l)
	})
}

// command runs a command, and returns what it prints. The error has what it says is wrong.
func (h *Host) command(ctx context.Context, env []string, command ...string) (string, error) {
	if h.run != nil {
		return h.run(ctx, env, command...)
	}
	var out, errs bytes.Buffer
	line := append(hostMounts(), command...)
	c := exec.CommandContext(ctx, line[0], line[1:]...)
	c.Env = append(append(os.Environ(), "NOTIFY_SOCKET="), env...) // it is not this service
	c.Stdout, c.Stderr = &out, &errs
	c.WaitDelay = time.Second // a child of the command may keep its output open
	// The children of an interrupted start would otherwise start the service after it has moved.
	c.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	c.Cancel = func() error { return syscall.Kill(-c.Process.Pid, syscall.SIGKILL) }
	ended := make(chan error, 1)
	go func() {
		err := pressure.StartUnprotected(c)
		if err == nil {
			err = c.Wait()
		}
		ended <- err
	}()
	var err error
	select {
	case err = <-ended:
	case <-ctx.Done(): // a process that waits for a disk does not end when it is killed
	}
	if ctx.Err() != nil {
		return "", fmt.Errorf("%s: %w", command[0], ctx.Err())
	}
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) { // it has succeeded, and left a daemon
		if said := strings.TrimSpace(errs.String()); said != "" {
			err = fmt.Errorf("%w: %s", err, said)
		}
		return "", fmt.Errorf("%s: %w", strings.Join(command, " "), err)
	}
	return strings.TrimSpace(out.String()), nil
}

// hostMounts returns the beginning of a command line that sees the host's mounts, and makes mounts
// that the host sees. The service manager may have given this process mounts of its own.
func hostMounts() []string {
	const first = "/proc/1/ns/mnt"
	host, err := os.Readlink(first)
	own, ownErr := os.Readlink("/proc/self/ns/mnt")
	if err != nil || ownErr != nil || host == own {
		return nil
	}
	return []string{"nsenter", "--mount=" + first, "--"}
}
