package address

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Errors of Choose and Place.On.
var (
	ErrNoSubnet = errors.New("no interface on this host is in the address's subnet")
	ErrSeveral  = errors.New("multiple interfaces on this host are in the address's subnet")
	ErrNoLink   = errors.New("the interface has no link")

	ErrNoInterface = errors.New("the interface does not exist on this host")
)

// Link is a network interface.
type Link struct {
	Name    string
	Index   int
	MAC     net.HardwareAddr // nil: it has no neighbours to tell anything, as the loopback interface
	Up      bool             // it is switched on and has a carrier
	Port    bool             // it is part of a bridge or bond, to which its addresses belong
	Subnets []netip.Prefix   // the host's own addresses on it, without held ones

	ports []port // of the bridges that it is, or is on top of
	stack *stack
}

// Owns reports whether an address is one of the host's own on the link.
func (l *Link) Owns(ip netip.Addr) bool {
	return slices.ContainsFunc(l.Subnets, func(s netip.Prefix) bool { return s.Addr() == ip })
}

// prefix returns the longest subnet of the link that an address is in. Subnets of one address do
// not count: those are held addresses.
func (l *Link) prefix(ip netip.Addr) (longest netip.Prefix, ok bool) {
	for _, s := range l.Subnets {
		if !s.IsSingleIP() && s.Contains(ip) && s.Bits() > longest.Bits() {
			longest, ok = s, true
		}
	}
	return longest, ok
}

// Choose returns the interface that an address belongs on: the one in its subnet. If there are
// several, the one with a link, and with the smaller subnet, is chosen. The error says which there
// are if that leaves none, or more than one.
func Choose(links []Link, ip netip.Addr) (Link, error) {
	var best []Link
	bits := 0
	for _, l := range links {
		within, ok := l.prefix(ip)
		if !ok || l.Port {
			continue
		}
		switch rank := rank(l.Up, within); {
		case rank > bits:
			best, bits = []Link{l}, rank
		case rank == bits:
			best = append(best, l)
		}
	}
	switch {
	case len(best) == 0:
		return Link{}, fmt.Errorf("%s: %w (%s)", ip, ErrNoSubnet, describe(links, ip))
	case !best[0].Up:
		return Link{}, fmt.Errorf("%s: %w: %s", ip, ErrNoLink, names(best))
	case len(best) > 1:
		return Link{}, fmt.Errorf("%s: %w: %s", ip, ErrSeveral, names(best))
	}
	return best[0], nil
}

// rank orders interfaces: those with a link first, then by the length of the prefix.
func rank(up bool, within netip.Prefix) int {
	if up {
		return within.Bits() + 1 + 128
	}
	return within.Bits() + 1
}

func names(links []Link) string {
	all := make([]string, len(links))
	for i, l := range links {
		all[i] = l.Name
	}
	return strings.Join(all, ", ")
}

// describe lists the subnets of the address's family.
func describe(links []Link, ip netip.Addr) string {
	var all []string
	for _, l := range links {
		for _, s := range l.Subnets {
			if s.Addr().Is4() == ip.Is4() && !s.IsSingleIP() && !s.Addr().IsLoopback() && !s.Addr().IsLinkLocalUnicast() {
				all = append(all, l.Name+" has "+s.String())
			}
		}
	}
	if len(all) == 0 {
		return "no interface has an address of this family"
	}
	return strings.Join(all, ", ")
}
