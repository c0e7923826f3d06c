package address

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// portKind is what the type of an interface says about where it leads.
type portKind int

const (
	uplinkPort portKind = iota // out of the host: a network card, bond or tunnel
	guestPort                  // a tap device
	vethPort                   // to a container, or out of the container that this host is
)

// port is an interface at the edge of the host's bridges.
type port struct {
	index int
	kind  portKind
	up    bool // it has a carrier, and so has every interface on the way to it
}

// stack tells how the interfaces of a host are connected. It is not changed after newStack.
type stack struct {
	links map[int]netlink.Link
	ports map[int][]int // by master
}

func newStack(links []netlink.Link) *stack {
	s := &stack{links: map[int]netlink.Link{}, ports: map[int][]int{}}
	for _, l := range links {
		a := l.Attrs()
		s.links[a.Index], s.ports[a.MasterIndex] = l, append(s.ports[a.MasterIndex], a.Index)
	}
	return s
}

// below returns the interface to which another passes all its frames, or nil: the parent of a VLAN,
// or the bridge at the other end of a veth pair.
func (s *stack) below(l netlink.Link) netlink.Link {
	parent := s.links[l.Attrs().ParentIndex]
	if parent == nil || l.Attrs().NetNsID >= 0 { // the index is one of another namespace
		return nil
	}
	switch l.Type() {
	case "vlan", "macvlan", "ipvlan":
		return parent
	case "veth":
		if master := s.links[parent.Attrs().MasterIndex]; master != nil && master.Type() == "bridge" {
			return master
		}
	}
	return nil
}

// portsOf returns the ports by which frames leave the bridges below an interface, if it has any.
// Netlink does not tell the bridges of Open vSwitch apart, so they count as one.
func (s *stack) portsOf(index int) (all []port) {
	seen := map[int]bool{}
	var walk func(l netlink.Link, up, bridged bool)
	walk = func(l netlink.Link, up, bridged bool) {
		a := l.Attrs()
		if seen[a.Index] {
			return
		}
		seen[a.Index], up = true, up && hasCarrier(a)
		members := s.ports[a.Index]
		if l.Type() == "openvswitch" {
			members = s.switchPorts()
		}
		switch below := s.below(l); {
		case l.Type() == "bridge" || l.Type() == "openvswitch":
			for _, member := range members {
				walk(s.links[member], up, true)
			}
		case below != nil:
			walk(below, up, bridged)
		case bridged && l.Type() != "dummy":
			all = append(all, port{a.Index, kindOf(l), up})
		}
	}
	walk(s.links[index], true, false)
	return all
}

// switchPorts returns the ports of Open vSwitch, and the bridges that are attached to it, as those
// of Proxmox VE's firewall are.
func (s *stack) switchPorts() (all []int) {
	for index, l := range s.links {
		if master := l.Attrs().MasterIndex; l.Type() == "openvswitch" {
			if all = append(all, s.ports[index]...); s.links[master] != nil && s.links[master].Type() == "bridge" {
				all = append(all, master)
			}
		}
	}
	return all
}

func kindOf(l netlink.Link) portKind {
	switch l.Type() {
	case "tuntap", "tun":
		return guestPort
	case "veth", "netkit":
		return vethPort
	}
	return uplinkPort
}

// forwarder returns the port of a bridge behind which a MAC address is in a VLAN, or 0.
type forwarder func(bridge int, mac net.HardwareAddr, vlan int) int

// portTo returns the port by which an interface reaches a MAC address, or 0 if that is unknown.
func (s *stack) portTo(index int, mac net.HardwareAddr, forward forwarder) int {
	vlans := []int{0, 1} // without VLAN filtering, and the default with it
	for range len(s.links) {
		l := s.links[index]
		if l == nil || l.Type() == "openvswitch" {
			return 0
		}
		if vlan, ok := l.(*netlink.Vlan); ok {
			vlans = slices.Insert(vlans, 0, vlan.VlanId)
		}
		switch below := s.below(l); {
		case below != nil:
			index = below.Attrs().Index
		case l.Type() != "bridge":
			return index
		default:
			index = 0
			for i := 0; i < len(vlans) && index == 0; i++ {
				index = forward(l.Attrs().Index, mac, vlans[i])
			}
		}
	}
	return 0
}

// forward is the kernel's forwarder. It asks for one entry, because the table of a VLAN-aware
// bridge has thousands for each port.
func (n *Network) forward(bridge int, mac net.HardwareAddr, vlan int) int {
	request := slices.Concat((&netlink.Ndmsg{Family: unix.AF_BRIDGE}).Serialize(), nl.NewRtAttr(netlink.NDA_LLADDR, mac).Serialize(),
		nl.NewRtAttr(netlink.NDA_MASTER, binary.NativeEndian.AppendUint32(nil, uint32(bridge))).Serialize())
	if vlan != 0 {
		request = append(request, nl.NewRtAttr(netlink.NDA_VLAN, nl.Uint16Attr(uint16(vlan))).Serialize()...)
	}
	replies, err := n.bridges.do(unix.RTM_GETNEIGH, 0, request)
	if err != nil || len(replies) == 0 {
		return 0
	}
	entry, err := netlink.NeighDeserialize(replies[0])
	if err != nil {
		return 0
	}
	return entry.LinkIndex
}

// portTo implements prober.
func (n *Network) portTo(l Link, mac net.HardwareAddr) int {
	return l.stack.portTo(l.Index, mac, n.forward)
}

// routersOf implements prober.
func (n *Network) routersOf(l Link, own netip.Prefix) []netip.Addr {
	return n.routers.of(l, own)
}
