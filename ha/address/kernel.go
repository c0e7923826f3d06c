package address

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// firstPriority is the lowest priority of routes to the subnets of held addresses.
const firstPriority = 10000

// dumpAttempts is how often a table of the kernel is read while it keeps changing.
const dumpAttempts = 4

// dump reads a table of the kernel. The kernel marks a dump as interrupted if any entry changes
// meanwhile, as when a container starts. The last attempt is used even then, because an error would
// count as the loss of all interfaces.
func dump[T any](list func() ([]T, error)) (all []T, err error) {
	for range dumpAttempts {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			return all, err
		}
	}
	return all, nil
}

func (n *Network) addresses() ([]netlink.Addr, error) {
	return dump(func() ([]netlink.Addr, error) { return n.handle.AddrList(nil, netlink.FAMILY_ALL) })
}

// Links returns the interfaces of the host.
func (n *Network) Links() ([]Link, error) {
	links, err := dump(n.handle.LinkList)
	if err != nil {
		return nil, fmt.Errorf("cannot list interfaces: %w", err)
	}
	addresses, err := n.addresses()
	if err != nil {
		return nil, fmt.Errorf("cannot list interface addresses: %w", err)
	}
	all, stack := make([]Link, 0, len(links)), newStack(links)
	for _, l := range links {
		link := newLink(l.Attrs())
		master := stack.links[l.Attrs().MasterIndex]
		link.Port = master != nil && master.Type() != "vrf"
		for _, a := range addresses {
			if ip, ok := netip.AddrFromSlice(a.IP); ok && a.LinkIndex == link.Index && !given(&a) {
				bits, _ := a.Mask.Size()
				link.Subnets = append(link.Subnets, netip.PrefixFrom(ip.Unmap(), bits))
			}
		}
		if len(link.Subnets) > 0 && !link.Port {
			link.ports, link.stack = stack.portsOf(link.Index), stack
		}
		all = append(all, link)
	}
	return all, nil
}

// Withdraw removes an address that an earlier process has given to the host, if the kernel has not
// yet. It leaves the host's own addresses alone.
func (n *Network) Withdraw(ip netip.Addr) error {
	addresses, err := n.addresses()
	if err != nil {
		return fmt.Errorf("cannot list interface addresses: %w", err)
	}
	for _, a := range addresses {
		if has, _ := netip.AddrFromSlice(a.IP); has.Unmap() == ip && given(&a) {
			err = errors.Join(err, n.Unset(a.LinkIndex, ip, netip.Prefix{}))
		}
	}
	return err
}

// neighbours implements prober.
func (n *Network) neighbours(index int, subnet netip.Prefix) (all []station) {
	table, _ := n.handle.NeighList(index, netlink.FAMILY_ALL) // without it, fewer hosts are asked
	for _, entry := range table {
		ip, _ := netip.AddrFromSlice(entry.IP)
		if ip = ip.Unmap(); subnet.Contains(ip) && entry.State&netlink.NUD_NOARP == 0 && len(entry.HardwareAddr) == len(noMAC) {
			all = append(all, station{ip, entry.HardwareAddr})
		}
	}
	return all
}

// given reports whether an address was given to the host by this package, perhaps by a process that
// has just ended. Nobody else adds deprecated addresses for so short a time.
func given(a *netlink.Addr) bool {
	ones, bits := a.Mask.Size()
	return ones == bits && a.PreferedLft == 0 && a.Flags&unix.IFA_F_PERMANENT == 0 && a.ValidLft <= longestLifetime
}

func newLink(a *netlink.LinkAttrs) Link {
	link := Link{Name: a.Name, Index: a.Index, Up: hasCarrier(a)}
	if a.RawFlags&(unix.IFF_LOOPBACK|unix.IFF_NOARP) == 0 && len(a.HardwareAddr) == len(noMAC) {
		link.MAC = a.HardwareAddr
	}
	return link
}

func hasCarrier(a *netlink.LinkAttrs) bool {
	return a.RawFlags&unix.IFF_UP != 0 && a.RawFlags&unix.IFF_LOWER_UP != 0
}

// Link implements Kernel.
func (n *Network) Link(index int) (Link, error) {
	l, err := n.handle.LinkByIndex(index)
	if err != nil {
		return Link{}, fmt.Errorf("interface %d: %w", index, err)
	}
	return newLink(l.Attrs()), nil
}

// Set implements Kernel. The address is deprecated from the beginning, so that the host does not
// choose it as the source of connections. There is no duplicate detection, which takes more than a
// second: before that no packet reaches the address.
func (n *Network) Set(index int, ip netip.Addr, subnet netip.Prefix, seconds int) error {
	a := single(index, ip)
	a.ValidLft, a.Flags = seconds, unix.IFA_F_NOPREFIXROUTE
	if ip.Is6() {
		a.Flags |= unix.IFA_F_NODAD
	}
	err := n.handle.AddrReplace(nil, a)
	if err == nil && subnet.IsValid() {
		err = n.handle.RouteReplace(route(index, ip, subnet))
	}
	if err != nil {
		return fmt.Errorf("cannot add address %s to interface %d: %w", ip, index, err)
	}
	return nil
}

// Unset implements Kernel. The kernel removes the route of an IPv4 address itself.
func (n *Network) Unset(index int, ip netip.Addr, subnet netip.Prefix) error {
	if subnet.IsValid() && ip.Is6() {
		_ = n.handle.RouteDel(route(index, ip, subnet)) // one that stays does no harm
	}
	err := n.handle.AddrDel(nil, single(index, ip))
	if err != nil && !errors.Is(err, unix.EADDRNOTAVAIL) && !errors.Is(err, unix.ENODEV) { // it is gone already, or the interface is
		return fmt.Errorf("cannot remove address %s from interface %d: %w", ip, index, err)
	}
	return nil
}

// route returns the route to the subnet of a held address. Each address has one with a priority of
// its own, so that it stays when another address of the subnet goes.
func route(index int, ip netip.Addr, subnet netip.Prefix) *netlink.Route {
	b := ip.AsSlice()
	r := &netlink.Route{LinkIndex: index, Dst: &net.IPNet{IP: subnet.Addr().AsSlice(), Mask: net.CIDRMask(subnet.Bits(), ip.BitLen())},
		Src: b, Priority: firstPriority + int(b[len(b)-2])<<8 + int(b[len(b)-1])}
	if ip.Is4() {
		r.Scope = netlink.SCOPE_LINK
	}
	return r
}

func single(index int, ip netip.Addr) *netlink.Addr {
	return &netlink.Addr{LinkIndex: index, IPNet: &net.IPNet{IP: ip.AsSlice(), Mask: net.CIDRMask(ip.BitLen(), ip.BitLen())}}
}

// Send implements Kernel.
func (n *Network) Send(index int, frame []byte) error {
	to := &unix.SockaddrLinklayer{Ifindex: index, Halen: 6}
	copy(to.Addr[:], frame)
	return sendTo(n.packets, frame, to)
}
