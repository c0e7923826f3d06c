//go:build bonding

package address

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

// The acceptance test guest-bond runs this in a kernel that has bonding and VLANs. It replaces the
// first host's bridge by a VLAN-aware one, with a guest behind Proxmox VE's firewall bridge.
func TestPortsAreFoundBelowAVLANAwareBridge(t *testing.T) {
	n, err := hosts.Bonded.New(2)
	hosts.Require(t, err)
	t.Cleanup(n.Close)
	h := &node{t: t, net: n, Host: n.Host(0)}
	_, err = h.AddClient()
	hosts.Require(t, err)
	for _, command := range []string{
		"ip link del bond0.20", "ip addr flush vmbr0", "ip link set vmbr0 type bridge vlan_filtering 1", "ip link set bond0 master vmbr0",
		"ip link add fwbr up type bridge", "ip link add fwpr master vmbr0 up type veth peer name fwln", "ip link set fwln master fwbr up",
		"ip link set tap220 master fwbr", "ip tuntap add idle mode tap", "ip link set idle master vmbr0 up",
		"bridge vlan add dev bond0 vid 20", "bridge vlan add dev vmbr0 vid 20 self", "bridge vlan add dev fwpr vid 20 pvid untagged",
		"ip link add vmbr0.20 link vmbr0 up type vlan id 20", "ip addr add 10.77.0.1/24 dev vmbr0.20",
	} {
		h.run(strings.Fields(command)...)
	}
	hosts.Require(t, h.Do(func() (err error) { h.Network, err = Open(slog.New(slog.DiscardHandler)); return err }))
	t.Cleanup(func() { h.Network.Close() })
	front := func() Link {
		l, err := Choose(h.links(), netip.MustParseAddr("10.77.0.200"))
		hosts.Require(t, err)
		return l
	}
	for ip, want := range map[string]string{"10.77.0.2": "bond0", "10.77.0.221": "tap220"} {
		h.knows(netip.MustParseAddr(ip))
		mac, err := net.ParseMAC(strings.Fields(h.run("ip", "neigh", "show", ip))[4])
		hosts.Require(t, err)
		if port, _ := h.Link(h.portTo(front(), mac)); port.Name != want {
			t.Errorf("%s is behind %q, want %s", ip, port.Name, want)
		}
	}
	for i, c := range h.Cables() {
		hosts.Require(t, c.Pull())
		eventually.Succeeds(t, limit, func() error {
			if got := h.Unplugged(front()); got != (i == 1) {
				return fmt.Errorf("with %d cables out, unplugged: %v", i+1, got)
			}
			return nil
		})
	}
}
