package address

import (
	"errors"
	"net/netip"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pstorage/internal/retry"
)

const (
	guestTickles = 3
	// guestTicklePause is longer than the half second in which a client answers only one tickle.
	guestTicklePause = 600 * time.Millisecond
)

// guestFlows collects the tracked connections of guests behind this host's NAT to an address.
type guestFlows struct {
	n      *Network
	ip     netip.Addr
	index  int              // of the interface that had the address
	frames map[int][][]byte // tickles, by interface
}

// MatchConntrackFlow implements netlink.CustomConntrackFilter.
func (g *guestFlows) MatchConntrackFlow(flow *netlink.ConntrackFlow) bool {
	f := flow.Forward
	if f.Protocol != protocolTCP || !f.DstIP.Equal(g.ip.AsSlice()) || !flow.Reverse.DstIP.Equal(f.SrcIP) {
		return false
	}
	routes, err := g.n.handle.RouteGet(f.SrcIP)
	if err != nil || len(routes) == 0 || routes[0].LinkIndex == g.index {
		return false
	}
	link, err := g.n.Link(routes[0].LinkIndex)
	if err != nil || link.MAC == nil {
		return false
	}
	ip, _ := netip.AddrFromSlice(f.SrcIP)
	ip = ip.Unmap()
	packet, kind := tickle(Connection{netip.AddrPortFrom(g.ip, f.DstPort), netip.AddrPortFrom(ip, f.SrcPort)}), uint16(etherIPv6)
	if ip.Is4() {
		packet, kind = completeIPv4(packet), etherIPv4
	}
	for _, guest := range g.n.neighbours(link.Index, netip.PrefixFrom(ip, ip.BitLen())) {
		g.frames[link.Index] = append(g.frames[link.Index], append(ethernet(guest.mac, link.MAC, kind), packet...))
	}
	return true
}

// resetNATGuests has the new owner of an address reset the guests behind this host's NAT. Their
// connections were not translated while the address was local, so it can neither reach nor answer
// them. The kernel translates them once it has forgotten them and the guest sends first. The
// tickles are Ethernet frames, because an IP packet would be tracked as the first one.
func (n *Network) resetNATGuests(ip netip.Addr, index int) {
	if n.tracked == nil {
		return
	}
	flows, family := &guestFlows{n, ip, index, map[int][][]byte{}}, netlink.InetFamily(unix.AF_INET6)
	if ip.Is4() {
		family = unix.AF_INET
	}
	if _, err := n.tracked.ConntrackDeleteFilters(netlink.ConntrackTable, family, flows); err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
		n.log.Debug("cannot remove tracked connections", "address", ip, "error", err) // as in a kernel that tracks none
	}
	for i := 0; len(flows.frames) > 0 && i < guestTickles && (i == 0 || retry.Wait(n.monitor.done, guestTicklePause)); i++ {
		for index, frames := range flows.frames {
			for _, frame := range frames {
				_ = n.Send(index, frame) // the guest may have stopped
			}
		}
	}
}
