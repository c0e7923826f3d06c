package hosts

import (
	"errors"
	"fmt"
)

// Layout is a way to build the network of a cluster. Cut, Slow, Alias and the like act on eth0 and
// the first switch. Cables, Halt and Boot work in every layout.
type Layout struct {
	Name string
	// Back and Front are the networks that an administrator would configure. Empty: none.
	Back, Front string
	// Floating is a free address that can move between the hosts. Empty: they share no subnet.
	Floating string
	// Ambiguous is set if an administrator has to select each host's Address.
	Ambiguous bool

	maxHosts int
	noFilter bool              // its switch needs no nftables
	wire     func(*Host) error // creates a host's cards, and lists its addresses and routes
	client   func(c, beside *Host) error
}

// The layouts.
var (
	// Plain gives each host one address on one switch.
	Plain = Layout{Name: "plain", Floating: "10.77.0.200", maxHosts: 200, wire: wirePlain,
		client: func(c, _ *Host) error { return wirePlain(c) }}
	// Bridged puts each host's card and guests on a bridge, as Proxmox VE and libvirt do.
	Bridged = Layout{Name: "bridged", Floating: "10.77.0.200", maxHosts: 9, wire: wireBridged, client: wireGuest}
	// Separate has a back and a front network, and several addresses of each host in both.
	Separate = Layout{Name: "separate", Back: "10.77.0.0/24", Front: "10.78.0.0/24", Floating: "10.78.0.200", Ambiguous: true,
		maxHosts: 9, wire: wireSeparate, client: wireFrontClient}
	// Mesh is Bridged with a back network of direct cables, as in the routed setup of Proxmox VE's
	// full mesh. A host has the same address on each of these cables, and forwards nothing.
	Mesh = Layout{Name: "mesh", Back: "10.15.15.0/24", Front: "10.77.0.0/24", Floating: "10.77.0.200", maxHosts: 9,
		wire: wireMesh, client: wireGuest}
	// IPv6 has only the addresses that router advertisements give, including temporary ones.
	IPv6 = Layout{Name: "ipv6", Floating: "fd77::200", maxHosts: 9, wire: wireIPv6,
		client: func(c, _ *Host) error { return wireIPv6(c) }}
	// Routed has a subnet for each host, whose own address is on its loopback interface.
	Routed = Layout{Name: "routed", Back: "10.255.0.0/24", maxHosts: 9, wire: wireRouted,
		client: func(c, _ *Host) error { return wireRouted(c) }}

	// Layouts lists them all.
	Layouts = []Layout{Plain, Bridged, Separate, Mesh, IPv6, Routed}
)

const (
	// firstClient is the index of the first client, whose address follows those of all hosts.
	firstClient = 220
	maxClients  = 30
)

// AddClient creates a client of the cluster. It is a guest on this host if the layout has guests.
func (h *Host) AddClient() (*Host, error) {
	n := h.net
	if len(n.clients) == maxClients {
		return nil, fmt.Errorf("there are addresses for only %d clients", maxClients)
	}
	c, err := n.newHost(firstClient + len(n.clients))
	if err != nil {
		return nil, err
	}
	n.clients = append(n.clients, c)
	return c, c.connect(func(c *Host) error { return n.layout.client(c, h) })
}

// HasGuests reports whether the host's clients run on it, and so share its cables and its power.
func (h *Host) HasGuests() bool { return h.bridge != "" }

// in returns the host's address with an offset in a subnet such as "10.77.0.".
func (h *Host) in(subnet string, offset int) string { return fmt.Sprint(subnet, h.index+1+offset) }

// own gives the host its Address, in a /24.
func (h *Host) own(card, address string) {
	h.address, h.addresses = address, append(h.addresses, assigned{card, address + "/24"})
}

func wirePlain(h *Host) error {
	h.own("eth0", h.in("10.77.0.", 0))
	return h.plug("eth0", "hub", h.port())
}

func wireBridged(h *Host) error {
	h.bridge, h.routes = "vmbr0", append(h.routes, "default via 10.77.0.254")
	h.own(h.bridge, h.in("10.77.0.", 0))
	h.addresses = append(h.addresses, assigned{"virbr0", "192.168.122.1/24"}) // libvirt's, which is the same on every host
	return errors.Join(h.plug("eth0", "hub", h.port()), h.ip("link add virbr0 up type bridge",
		fmt.Sprintf("link add vmbr0 address %s up type bridge forward_delay 0", h.mac()), "link set eth0 master vmbr0"))
}

func wireGuest(c, h *Host) error {
	c.own("eth0", c.in("10.77.0.", 0))
	tap := fmt.Sprint("tap", c.index)
	return errors.Join(h.ip(fmt.Sprintf("link add %s master %s up type veth peer name eth0 netns %s", tap, h.bridge, c.path())),
		c.ip("link set eth0 up"))
}

// wireSeparate makes Address the second address of its card, which the kernel would not choose.
func wireSeparate(h *Host) error {
	h.addresses = []assigned{{"eth0", h.in("10.77.0.", 10) + "/24"}, {"eth1", h.in("10.78.0.", 10) + "/24"}, {"eth1", h.in("10.78.0.", 20) + "/24"}}
	h.own("eth0", h.in("10.77.0.", 20))
	h.later = []assigned{{"eth0", h.in("10.77.0.", 0) + "/24"}, {"eth1", h.in("10.78.0.", 0) + "/24"}}
	if h.index == 0 {
		if _, err := h.net.Switch("front"); err != nil {
			return err
		}
	}
	err := errors.Join(h.plug("eth0", "hub", h.port()), h.plug("eth1", "front", fmt.Sprint("front", h.index)))
	h.cables[1].Front = true
	return err
}

func wireFrontClient(c, _ *Host) error {
	c.own("eth0", c.in("10.78.0.", 0))
	return c.plug("eth0", "front", c.port())
}

// wireMesh builds each direct cable from a bridge with two ports, so that both ends can lose their
// carrier while they stay configured.
func wireMesh(h *Host) error {
	err := wireBridged(h)
	h.cables[0].Front = true
	for _, peer := range h.net.hosts {
		if peer == h {
			continue
		}
		bridge := fmt.Sprintf("cable%d-%d", min(h.index, peer.index), max(h.index, peer.index))
		if h.index < peer.index {
			_, failure := h.net.Switch(bridge)
			err = errors.Join(err, failure)
		}
		card := fmt.Sprint("to", peer.index)
		h.own(card, h.in("10.15.15.", 0))
		h.routes = append(h.routes, peer.in("10.15.15.", 0)+"/32 dev "+card)
		err = errors.Join(err, h.plug(card, bridge, fmt.Sprint("from", h.index, card)))
		cable := &h.cables[len(h.cables)-1]
		cable.Peer, cable.ports = peer, append(cable.ports, fmt.Sprint("from", peer.index, "to", h.index))
	}
	return err
}

func wireIPv6(h *Host) error {
	h.address = fmt.Sprintf("fd77::ff:fe00:%x", h.index+1) // from its MAC address
	h.later = []assigned{{"eth0", h.in("fd77::", 10) + "/64"}, {"eth0", h.in("fd77::", 20) + "/64 preferred_lft 0"}}
	return errors.Join(h.run("sh", "-c", "echo 2 >/proc/sys/net/ipv6/conf/default/use_tempaddr"), h.plug("eth0", "hub", h.port()),
		h.ip("link set eth0 address "+h.mac()), h.net.hub.ip("addr replace "+routerAddress+"/64 dev hub nodad"))
}

// wireRouted gives the routes no source address, so connections come from the card's address.
func wireRouted(h *Host) error {
	subnet := h.in("10.77.", 0) + "."
	h.address, h.routes = h.in("10.255.0.", 0), []string{"default via " + subnet + "254"}
	h.addresses = []assigned{{"lo", h.address + "/32"}, {"eth0", subnet + "1/24"}}
	bridge := fmt.Sprint("leaf", h.index) // it keeps the router's routes while the cable is out
	_, err := h.net.Switch(bridge)
	return errors.Join(err, h.plug("eth0", bridge, h.port()), h.net.hub.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward"),
		h.net.hub.ip("addr add "+subnet+"254/24 dev "+bridge, "route add "+h.address+"/32 via "+subnet+"1"))
}

func (h *Host) mac() string { return fmt.Sprintf("02:00:00:00:00:%02x", h.index+1) }
