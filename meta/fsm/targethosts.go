package fsm

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// A target spans hosts if its portals are fixed addresses of hosts. It is registered on one of
// them, its owner, and the others serve standby paths. No address moves with it, so targets with
// the same portals are separate resources.

// Spans reports whether a target's portals name their hosts.
func Spans(t *fsmpb.Target) bool { return len(t.Portals) > 0 && t.Portals[0].Host != "" }

// HostsOf returns the hosts that serve a target when it runs, each once.
func HostsOf(t *fsmpb.Target) (hosts []string) {
	for _, p := range t.Portals {
		if host := cmp.Or(p.Host, t.Host); !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// FixedAddresses returns the addresses of a target by host. It is nil unless the target spans
// hosts.
func FixedAddresses(t *fsmpb.Target) map[string][]netip.Addr {
	if !Spans(t) {
		return nil
	}
	all := map[string][]netip.Addr{}
	for _, p := range t.Portals {
		if _, ip, err := portalAddress(p.Address); err == nil {
			all[p.Host] = append(all[p.Host], ip)
		}
	}
	return all
}

// DropUnusedGroups removes the states of the portal groups that have no portal.
func DropUnusedGroups(t *fsmpb.Target) {
	t.Groups = slices.DeleteFunc(t.Groups, func(g *fsmpb.PortGroup) bool {
		return !slices.ContainsFunc(t.Portals, func(p *fsmpb.Portal) bool { return max(p.Group, 1) == g.Id })
	})
}

func checkPortalHosts(t *fsmpb.Target) error {
	for _, p := range t.Portals {
		switch {
		case (p.Host != "") != Spans(t):
			return fmt.Errorf("portal %s: either all portals or none must name a host: %w", p.Address, ErrInvalid)
		case slices.ContainsFunc(t.Portals, func(q *fsmpb.Portal) bool { return q.Group == p.Group && q.Host != p.Host }):
			return fmt.Errorf("portal group %d is on several hosts; give each host its own group: %w", p.Group, ErrInvalid)
		}
	}
	if Spans(t) && slices.ContainsFunc(t.Groups, func(g *fsmpb.PortGroup) bool { return g.GetState() > nonOptimizedState }) {
		return fmt.Errorf("with paths through several hosts, a portal group can only be set to active or non-optimized: %w", ErrInvalid)
	}
	if t.Host != "" && !slices.Contains(HostsOf(t), t.Host) {
		return fmt.Errorf("it can be registered only on a host that has one of its portals: %w", ErrInvalid)
	}
	return nil
}

// hasPortal reports whether the portals of a resource's targets allow it on a node.
func (resources resourceTable) hasPortal(resource, node string) bool {
	name, isTarget := strings.CutPrefix(resource, TargetResource)
	if !isTarget {
		return true
	}
	t := resources.tx.target(name)
	return t == nil || !Spans(t) || slices.Contains(HostsOf(t), node)
}

// replaceHost gives a target and its portals the new identity of a host, and reports whether that
// changes anything.
func replaceHost(t *fsmpb.Target, before []string, id string) (changed bool) {
	replace := func(host *string) {
		if *host != id && slices.Contains(before, *host) {
			*host, changed = id, true
		}
	}
	replace(&t.Host)
	for _, p := range t.Portals {
		replace(&p.Host)
	}
	return changed
}

// forgetPortals removes the portals of removed hosts from the targets that have others.
func (hosts hostTable) forgetPortals(identities []string) {
	for _, t := range hosts.tx.targetList() {
		before := len(t.Portals)
		t.Portals = slices.DeleteFunc(t.Portals, func(p *fsmpb.Portal) bool { return p.Host != "" && slices.Contains(identities, p.Host) })
		if n := len(t.Portals); n > 0 && n < before {
			DropUnusedGroups(t)
			hosts.tx.putTarget(t)
		}
	}
}
