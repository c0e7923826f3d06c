package registry

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pstorage/blockstore/block"
	"pstorage/internal/dhchap"
	"pstorage/internal/nqn"
	"pstorage/target/internal/san"
)

// protocol is what initiators speak to a target.
type protocol string

const (
	iSCSI protocol = "iscsi"
	nvme  protocol = "nvme"
)

func protocolOf(target string) protocol {
	if nqn.Is(target) {
		return nvme
	}
	return iSCSI
}

// lockedOut describes a host group of a subsystem whose members cannot connect, or returns "".
func lockedOut(info *san.Target) string {
	for _, g := range info.HostGroups {
		if g.Account != nil && protocolOf(info.Name) == nvme {
			if _, err := dhchap.Parse(g.Account.Secret.Bytes()); err != nil {
				return fmt.Sprintf("host group %s cannot connect: account %s: %v", g.Name, g.Account.User, err)
			}
		}
	}
	return ""
}

// ServeSubsystems sets the server for NVMe subsystems, which has Subsystems as its Targets. Call it
// before Start.
func (a *Agent) ServeSubsystems(server Server) { a.subsystems = server }

func (a *Agent) serverFor(p protocol) Server {
	if p == nvme {
		return a.subsystems
	}
	return a.server
}

func (a *Agent) serverOf(target string) Server { return a.serverFor(protocolOf(target)) }

// Subsystems returns the served NVMe subsystems. The Agent itself has the iSCSI targets.
func (a *Agent) Subsystems() san.Targets { return catalog{a, nvme} }

// List implements san.Targets.
func (a *Agent) List(ctx context.Context) ([]san.Target, error) { return catalog{a, iSCSI}.List(ctx) }

// Lookup implements san.Targets.
func (a *Agent) Lookup(ctx context.Context, name string) (san.Target, error) {
	return catalog{a, iSCSI}.Lookup(ctx, name)
}

// catalog has the served targets of one protocol.
type catalog struct {
	agent    *Agent
	protocol protocol
}

// List implements san.Targets.
func (c catalog) List(context.Context) (list []san.Target, err error) {
	a := c.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	for name, e := range a.served {
		if protocolOf(name) == c.protocol && !e.ending && !a.refusesLogins(e) {
			list = append(list, a.visibleInfo(e))
		}
	}
	slices.SortFunc(list, func(x, y san.Target) int { return strings.Compare(x.Name, y.Name) })
	return list, nil
}

// Lookup implements san.Targets.
func (c catalog) Lookup(_ context.Context, name string) (san.Target, error) {
	a := c.agent
	a.mu.Lock()
	defer a.mu.Unlock()
	name = strings.ToLower(name)
	switch e := a.served[name]; {
	case protocolOf(name) != c.protocol:
	case e != nil && a.refusesLogins(e), a.moving.joined && a.want[name] != nil && (e == nil || e.ending):
		return san.Target{}, fmt.Errorf("target %s: %w", name, ErrElsewhere)
	case e != nil && !e.ending:
		return a.visibleInfo(e), nil
	}
	return san.Target{}, fmt.Errorf("target %s: %w", name, block.ErrNotFound)
}
