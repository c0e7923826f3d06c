package networks

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// dumpAttempts is how often a list is requested that changes while the kernel sends it.
const dumpAttempts = 5

// Here returns the addresses of this host's interfaces that are up. It leaves out those that do not
// last. Within a subnet, the address that the interface got first comes first.
func Here() (Host, error) {
	h, _, err := readAddresses()
	return h, err
}

// readAddresses returns Here, and all addresses at which a daemon can go on listening.
func readAddresses() (h Host, usable []netip.Addr, err error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, nil, err
	}
	all, err := dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_ALL) })
	if err != nil {
		return nil, nil, fmt.Errorf("cannot list this host's addresses: %w", err)
	}
	for _, link := range links {
		var v6 Host
		for _, a := range all {
			ip, ok := netip.AddrFromSlice(a.IP)
			bits, _ := a.Mask.Size()
			ip = ip.Unmap()
			own := Address{ip, netip.PrefixFrom(ip, bits).Masked(), link.Name}
			if !ok || a.LinkIndex != link.Index || !own.isUsable(a.Flags) {
				continue
			}
			switch usable = append(usable, ip); {
			case link.Flags&net.FlagUp == 0:
			case ip.Is4():
				h = append(h, own)
			case a.Flags&unix.IFA_F_DEPRECATED == 0:
				v6 = append(v6, own)
			}
		}
		slices.Reverse(v6) // the kernel lists the newest first
		h = append(h, v6...)
	}
	return h, usable, nil
}

// isUsable reports false for an address that cannot be listened at yet, or that is about to go: a
// temporary one of IPv6, or a floating one as package ha/address adds it.
func (a Address) isUsable(flags int) bool {
	floating := a.Subnet.IsSingleIP() && flags&(unix.IFA_F_DEPRECATED|unix.IFA_F_PERMANENT) == unix.IFA_F_DEPRECATED
	temporary := a.IP.Is6() && flags&unix.IFA_F_TEMPORARY != 0 // for IPv4, the flag means "secondary"
	unchecked := flags&(unix.IFA_F_TENTATIVE|unix.IFA_F_DADFAILED) != 0
	return !floating && !temporary && !unchecked
}

func dump[T any](list func() ([]T, error)) (all []T, err error) {
	for range dumpAttempts {
		if all, err = list(); !errors.Is(err, netlink.ErrDumpInterrupted) {
			return all, err
		}
	}
	return all, nil
}

// defaultInterfaces returns the interfaces of the default routes of IPv4, or else of IPv6.
func defaultInterfaces() (names []string) {
	for _, family := range []int{netlink.FAMILY_V4, netlink.FAMILY_V6} {
		// Without routes, the host must have only one address.
		routes, _ := dump(func() ([]netlink.Route, error) {
			return netlink.RouteListFiltered(family, &netlink.Route{}, netlink.RT_FILTER_DST)
		})
		for _, r := range routes {
			for _, hop := range append(r.MultiPath, &netlink.NexthopInfo{LinkIndex: r.LinkIndex}) {
				if link, err := net.InterfaceByIndex(hop.LinkIndex); err == nil {
					names = append(names, link.Name)
				}
			}
		}
		if len(names) > 0 {
			break
		}
	}
	return names
}

// route returns the addresses at both ends of a connection to the first of the servers that has a
// route and is not on loopback, or else to one on loopback.
func route(servers []string) (from, to netip.Addr) {
	for _, server := range servers {
		c, err := net.Dial("udp", server) // selects a route, and sends nothing
		if err != nil {
			continue
		}
		from, to = c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(), c.RemoteAddr().(*net.UDPAddr).AddrPort().Addr().Unmap()
		c.Close()
		if !from.IsLoopback() {
			break
		}
	}
	return from, to
}
