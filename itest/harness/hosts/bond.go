package hosts

import (
	"errors"
	"fmt"
)

// Bonded has two cards in an active-backup bond, with a VLAN for the back network and another under
// the bridge of the guests. It is not among Layouts, because it needs a kernel with bonding and
// VLANs, such as that of itest/acceptance/guest. Cut and Heal do not work in it.
var Bonded = Layout{Name: "bonded", Back: "10.76.0.0/24", Front: "10.77.0.0/24", Floating: "10.77.0.200", maxHosts: 9,
	wire: wireBonded, client: wireGuest, noFilter: true}

func wireBonded(h *Host) error {
	h.bridge = "vmbr0"
	h.own("bond0.10", h.in("10.76.0.", 0))
	h.addresses = append(h.addresses, assigned{h.bridge, h.in("10.77.0.", 0) + "/24"})
	return errors.Join(h.plug("eth0", "hub", h.port()), h.plug("eth1", "hub", fmt.Sprint("spare", h.index)),
		h.ip("link add bond0 type bond mode active-backup miimon 100", "link set eth0 master bond0", "link set eth1 master bond0",
			"link set bond0 type bond primary eth0", "link set bond0 up",
			"link add bond0.10 link bond0 up type vlan id 10", "link add bond0.20 link bond0 up type vlan id 20",
			fmt.Sprintf("link add vmbr0 address %s up type bridge forward_delay 0", h.mac()), "link set bond0.20 master vmbr0"))
}

// SetFrontVLAN turns the uplink of the bridge of Bonded on or off. The back network keeps working.
func (h *Host) SetFrontVLAN(up bool) error {
	if up {
		return h.ip("link set bond0.20 up")
	}
	return h.ip("link set bond0.20 down")
}
