package networks

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Address is one of a host's addresses.
type Address struct {
	IP        netip.Addr
	Subnet    netip.Prefix // that the interface reaches directly
	Interface string
}

func (a Address) String() string { return fmt.Sprintf("%s on %s", a.IP, a.Interface) }

// Host has the addresses of a host.
type Host []Address

func (h Host) String() string {
	if len(h) == 0 {
		return "only loopback addresses"
	}
	texts := make([]string, len(h))
	for i, a := range h {
		texts[i] = a.String()
	}
	return strings.Join(texts, ", ")
}

// Choose returns the host's own address in a network. If the host has one of IPv4 and one of IPv6,
// it is the one whose family the setting names first. The error says what the host has.
func (h Host) Choose(n Network) (Address, error) {
	in := h.in(n)
	switch len(in) {
	case 0:
		return Address{}, refuse(ErrNone, "this host has no address in the %v; it has %v", n, h.Reachable())
	case 1:
		return in[0], nil
	}
	return Address{}, refuse(ErrSeveral, "this host has several addresses in the %v: %v", n, in)
}

// in returns the host's own addresses in a network, of the first family that it has there.
func (h Host) in(n Network) (in Host) {
	for _, prefix := range n.Prefixes {
		if len(in) > 0 && in[0].IP.Is4() != prefix.Addr().Is4() {
			continue
		}
		in = append(in, h.where(func(a Address) bool { return prefix.Contains(a.IP) }).own(h)...)
	}
	return in
}

// own returns the addresses that do not float on a host, each once. Hosts with direct cables have
// the same address on several interfaces.
func (h Host) own(on Host) (own Host) {
	for _, a := range h {
		switch i := slices.IndexFunc(own, func(o Address) bool { return o.IP == a.IP }); {
		case on.floats(a):
		case i < 0:
			own = append(own, a)
		case cmp.Or(strings.Compare(a.Interface, own[i].Interface), a.Subnet.Compare(own[i].Subnet)) < 0: // whatever the order
			own[i] = a
		}
	}
	return own
}

func (h Host) where(match func(Address) bool) Host {
	return slices.DeleteFunc(slices.Clone(h), func(a Address) bool { return !match(a) })
}

// prefer returns the addresses that match, or all of them if none does.
func (h Host) prefer(match func(Address) bool) Host {
	if some := h.where(match); len(some) > 0 {
		return some
	}
	return h
}

// main returns the host's only address. It prefers the interfaces of the default routes, and then
// IPv4.
func (h Host) main(defaults []string) (netip.Addr, error) {
	all := h.Reachable()
	candidates := all.prefer(func(a Address) bool { return slices.Contains(defaults, a.Interface) }).own(h)
	switch candidates = candidates.prefer(func(a Address) bool { return a.IP.Is4() }); len(candidates) {
	case 0:
		return netip.Addr{}, refuse(ErrNone, "this host has no network address")
	case 1:
		return candidates[0].IP, nil
	}
	return netip.Addr{}, refuse(ErrSeveral, "this host has several addresses (%v)", all)
}

// lasting returns the host's first address in the subnet of one that is temporary or floats. It
// returns any other address as it is.
func (h Host) lasting(ip netip.Addr) netip.Addr {
	own := h.own(h)
	near := own.where(func(a Address) bool { return a.Subnet.Contains(ip) })
	if len(near) == 0 || slices.ContainsFunc(near, func(a Address) bool { return a.IP == ip }) {
		return ip
	}
	return near[0].IP
}

// Like returns the addresses that could replace one that the host has lost: those of its family
// that other hosts can reach.
func (h Host) Like(lost netip.Addr) (all []string) {
	for _, a := range h.Reachable().own(h) {
		if a.IP.Is4() == lost.Unmap().Is4() {
			all = append(all, a.IP.String())
		}
	}
	return all
}

// floats tells whether an address is there besides the interface's own one, and may move to another
// host. It has a prefix of its own length then, as is usual for such addresses.
func (h Host) floats(a Address) bool {
	if !a.Subnet.IsSingleIP() {
		return false
	}
	for _, other := range h {
		if other.Interface == a.Interface && !other.Subnet.IsSingleIP() && other.Subnet.Contains(a.IP) {
			return true
		}
	}
	return false
}

// Reachable returns the addresses by which other hosts can reach this one.
func (h Host) Reachable() (reachable Host) {
	for _, a := range h {
		if !a.IP.IsLoopback() && !a.IP.IsLinkLocalUnicast() {
			reachable = append(reachable, a)
		}
	}
	return reachable
}

// Link returns the interface on which the host reaches an address's neighbours, with the subnet
// there. An address that moves between hosts belongs on it, with a prefix of its own length (/32 or
// /128).
func (h Host) Link(ip netip.Addr) (Address, error) {
	ip = ip.Unmap().WithZone("")
	var found Host
	for _, a := range h {
		if a.Subnet.Contains(ip) && !a.Subnet.IsSingleIP() {
			if len(found) == 0 || found[0].Interface != a.Interface {
				found = append(found, a)
			}
		}
	}
	switch len(found) {
	case 0:
		return Address{}, refuse(ErrNone, "%v is not in any network of this host, which has %v", ip, h.Reachable())
	case 1:
		return found[0], nil
	}
	return Address{}, refuse(ErrSeveral, "%v matches several interfaces of this host: %v", ip, found)
}

// Check refuses an address outside a network that is set. Loopback is allowed: it reaches no
// network.
func (n Network) Check(ip netip.Addr) error {
	if !n.IsSet() || n.Contains(ip) || ip.IsLoopback() {
		return nil
	}
	return refuse(ErrOutside, "%v is not in the %v", ip, n)
}

// refusal is an error that says everything in its own words.
type refusal struct {
	kind error
	text string
}

func refuse(kind error, format string, args ...any) error {
	return &refusal{kind, fmt.Sprintf(format, args...)}
}

func (r *refusal) Error() string { return r.text }

func (r *refusal) Unwrap() error { return r.kind }

// IPOf returns the IP address of HOST:PORT or HOST.
func IPOf(address string) (netip.Addr, error) {
	if at, err := netip.ParseAddrPort(address); err == nil {
		return at.Addr(), nil
	}
	ip, err := netip.ParseAddr(strings.Trim(address, "[]"))
	if err != nil {
		return ip, refuse(ErrSyntax, "%q is not an IP address", address)
	}
	return ip, nil
}
