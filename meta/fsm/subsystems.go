package fsm

import (
	"fmt"
	"net/netip"
	"slices"

	"pstorage/internal/nqn"
	"pstorage/meta/fsm/fsmpb"
)

// CompletePortals adds the default port to the portals of an NVMe subsystem. A stored portal
// without a port has that of iSCSI.
func CompletePortals(t *fsmpb.Target) {
	for _, p := range t.Portals {
		if ip, err := netip.ParseAddr(p.Address); err == nil && nqn.Is(t.Name) {
			p.Address = netip.AddrPortFrom(ip, nqn.DefaultPort).String()
		}
	}
}

// checkProtocols fails if an iSCSI target and an NVMe subsystem would listen on the same port.
func checkProtocols(t *fsmpb.Target, others []*fsmpb.Target) error {
	for _, other := range others {
		if nqn.Is(other.Name) == nqn.Is(t.Name) {
			continue
		}
		for _, p := range t.Portals {
			if slices.ContainsFunc(other.Portals, func(q *fsmpb.Portal) bool { return isSamePort(p, q) }) {
				return fmt.Errorf("a portal %s %w (%s); iSCSI and NVMe need different ports", endpointOf(p), ErrExists, other.Name)
			}
		}
	}
	return nil
}

func isSamePort(p, q *fsmpb.Portal) bool {
	return endpointOf(p) == endpointOf(q) && (p.Host == q.Host || p.Host == "" || q.Host == "")
}

// endpointOf returns a stored portal as IP:PORT.
func endpointOf(p *fsmpb.Portal) string {
	const iscsiPort = 3260
	if ip, err := netip.ParseAddr(p.Address); err == nil {
		return netip.AddrPortFrom(ip, iscsiPort).String()
	}
	return p.Address
}

// checkSubsystem checks the limits that only NVMe has.
func checkSubsystem(t *fsmpb.Target) error {
	for _, p := range t.Portals {
		if nqn.Is(t.Name) && p.Group > nqn.MaxGroup {
			return fmt.Errorf("portal %s: group %d: choose one between 1 and %d, as IP,GROUP: %w", p.Address, p.Group, nqn.MaxGroup, ErrInvalid)
		}
	}
	return nil
}
