package address

import (
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

// stackOf builds interfaces from entries NAME:TYPE[:MASTER[:PARENT]], and returns the first one.
func stackOf(text string, down ...string) Link {
	entries := strings.Fields(text)
	index := func(name string) int {
		return 1 + slices.IndexFunc(entries, func(e string) bool { return strings.HasPrefix(e, name+":") })
	}
	var links []netlink.Link
	for i, entry := range entries {
		f := strings.Split(entry+"::", ":")
		a := netlink.LinkAttrs{Name: f[0], Index: i + 1, MasterIndex: index(f[2]), ParentIndex: index(f[3]), NetNsID: -1, RawFlags: unix.IFF_UP}
		if !slices.Contains(down, a.Name) {
			a.RawFlags |= unix.IFF_LOWER_UP
		}
		if f[1] == "vlan" {
			links = append(links, &netlink.Vlan{LinkAttrs: a, VlanId: 5})
		} else {
			links = append(links, &netlink.GenericLink{LinkAttrs: a, LinkType: f[1]})
		}
	}
	s := newStack(links)
	return Link{Index: 1, MAC: testMAC, Up: true, Subnets: []netip.Prefix{ownAddress}, ports: s.portsOf(1), stack: s}
}

const (
	firewalled = " fwpr:veth:br:fwln fwln:veth:fwbr:fwpr fwbr:bridge tap1:tuntap:fwbr"
	slaves     = " eth0:device:bond eth1:device:bond"
)

func TestABridgeIsUnpluggedIfAllItsUplinksAreDown(t *testing.T) {
	for _, c := range []struct {
		name, stack string
		harmless    string // interfaces whose failure leaves an uplink
		fatal       string
	}{
		{"guests", "br:bridge eth0:device:br tap0:tuntap:br ct:veth:br keep:dummy:br", "tap0 ct", "eth0"},
		{"firewall", "br:bridge eth0:device:br" + firewalled, "tap1", "eth0"},
		{"bond", "br:bridge bond:bond:br" + slaves + firewalled, "eth0", "eth0 eth1 bond"},
		{"VLAN on a bond", "br:bridge v:vlan:br:bond bond:bond:other other:bridge eth2:device:other" + slaves + firewalled, "eth1 eth2", "v"},
		{"VLAN-aware bridge", "v:vlan::br br:bridge bond:bond:br" + slaves + firewalled, "eth0", "bond"},
		{"bridge on a VLAN of a bridge", "net:bridge v:vlan:net:br tap0:tuntap:net br:bridge eth0:device:br" + firewalled, "tap0", "eth0"},
		{"bridges joined by veth", "net:bridge ln:veth:net:pr pr:veth:br:ln br:bridge eth0:device:br tap0:tuntap:br", "tap0", "eth0"},
		{"ring", "br:bridge eth0:device:br eth1:device:br tap0:tuntap:br", "eth0", "eth0 eth1"},
		{"Open vSwitch", "br:openvswitch dp:openvswitch eth0:device:dp eth1:device:dp tap0:tuntap:dp", "eth0", "eth0 eth1"},
		{"host-only bridge", "br:bridge eth0:device tap0:tuntap:br ct:veth:br" + firewalled, "eth0 tap0 ct", ""},
		{"dummy", "lo1:dummy eth0:device", "eth0", ""},
	} {
		m := newMonitor(nil, nil)
		if m.unplugged(stackOf(c.stack)) || m.unplugged(stackOf(c.stack, strings.Fields(c.harmless)...)) {
			t.Errorf("%s: unplugged without %s", c.name, c.harmless)
		}
		if c.fatal != "" && !m.unplugged(stackOf(c.stack, strings.Fields(c.fatal)...)) {
			t.Errorf("%s: not unplugged without %s", c.name, c.fatal)
		}
	}
}

func TestAMACAddressIsTracedToItsPort(t *testing.T) {
	l := stackOf("v:vlan::br br:bridge bond:bond:br" + firewalled)
	const br, bond, fwpr, fwbr, tap = 2, 3, 4, 6, 7
	for want, table := range map[int]map[[2]int]int{
		bond: {{br, 5}: bond, {br, 1}: fwpr},
		tap:  {{br, 5}: fwpr, {fwbr, 0}: tap},
		0:    {},
	} {
		if got := l.stack.portTo(l.Index, testMAC, func(bridge int, _ net.HardwareAddr, vlan int) int { return table[[2]int{bridge, vlan}] }); got != want {
			t.Errorf("port %d, want %d", got, want)
		}
	}
}

func TestOnlyANeighbourBehindAnUplinkCounts(t *testing.T) {
	const bridge, ovs = "br:bridge eth0:device:br tap0:tuntap:br", "br:openvswitch dp:openvswitch eth0:device:dp"
	for name, c := range map[string]struct {
		stack             string
		port              int
		gateway, isolated bool
	}{
		"behind the uplink":               {bridge, 2, false, false},
		"a guest":                         {bridge, 3, false, true},
		"a guest that is the router":      {bridge, 3, true, true},
		"a guest on a host-only bridge":   {"br:bridge tap0:tuntap:br", 2, false, false},
		"Open vSwitch without guests":     {ovs, 0, false, false},
		"Open vSwitch with guests":        {ovs + " fwln:openvswitch:fwbr fwbr:bridge tap0:tuntap:fwbr", 0, false, true},
		"the router through Open vSwitch": {ovs + " tap0:tuntap:dp", 0, true, false},
	} {
		s := watching()
		if s.ports = map[string]int{router.mac.String(): c.port}; c.gateway {
			s.gateway = router.ip
		}
		s.watch([]Link{stackOf(c.stack)}, []netip.Addr{peerA.ip})
		if s.rounds(20, router); s.isolated(ownAddress) != c.isolated {
			t.Errorf("%s: isolated: %v", name, !c.isolated)
		}
	}
}

// Each peer of a full mesh answers on only one of the interfaces that have the address.
func TestEveryInterfaceOfAMeshIsProbed(t *testing.T) {
	s, first, second := watching(), stackOf("eth0:device"), stackOf("eth1:device")
	second.MAC = peerB.mac
	s.watch([]Link{first, second}, []netip.Addr{peerA.ip})
	s.rounds(1)
	for _, l := range []Link{first, second} {
		if !slices.ContainsFunc(s.frames, func(frame []byte) bool { return slices.Equal(frame[6:12], l.MAC) }) {
			t.Errorf("no probe from %s", l.MAC)
		}
	}
}

func TestAGuestDoesNotHideAFaultOfTheUplink(t *testing.T) {
	for _, subnet := range []string{"10.99.0.%d/24", "fd99::%d/64"} {
		t.Run(subnet, func(t *testing.T) {
			t.Parallel()
			n, err := hosts.Bridged.New(2)
			hosts.Require(t, err)
			t.Cleanup(n.Close)
			h := &node{t: t, net: n, Host: n.Host(0)}
			guest, err := h.AddClient()
			hosts.Require(t, err)
			remote, err := n.Host(1).AddClient()
			hosts.Require(t, err)
			var all []netip.Prefix
			for i, host := range []*hosts.Host{h.Host, n.Host(1), guest, remote} {
				all = append(all, netip.MustParsePrefix(fmt.Sprintf(subnet, i+1)))
				(&node{t: t, Host: host}).run("ip", "addr", "add", all[i].String(), "dev", []string{"vmbr0", "eth0"}[i/2], "nodad")
			}
			hosts.Require(t, h.Do(func() (err error) { h.Network, err = Open(slog.New(slog.DiscardHandler)); return err }))
			t.Cleanup(func() { h.Network.Close() })
			for _, neighbour := range all[2:] {
				h.knows(neighbour.Addr())
			}
			await := func(isolated, unplugged bool) {
				t.Helper()
				eventually.Succeeds(t, limit, func() error {
					links := h.links()
					h.Watch(links, []netip.Addr{all[1].Addr()})
					h.monitor.round()
					if l, _ := Choose(links, all[0].Addr()); h.Isolated(all[0]) != isolated || h.Unplugged(l) != unplugged {
						return fmt.Errorf("isolated: %v; unplugged: %v", h.Isolated(all[0]), h.Unplugged(l))
					}
					return nil
				})
			}
			await(false, false)
			eventually.Succeeds(t, limit, func() error {
				h.monitor.mu.Lock()
				defer h.monitor.mu.Unlock()
				if len(h.monitor.uplinks) != 1 {
					return fmt.Errorf("uplinks: %v", h.monitor.uplinks)
				}
				return nil
			})
			hosts.Require(t, h.Cut(hosts.Out))
			await(true, false)
			(&node{t: t, Host: n.Host(1)}).run("ip", "addr", "del", all[1].String(), "dev", "vmbr0")
			hosts.Require(t, n.Heal())
			await(false, false) // the other host's guest answers
			hosts.Require(t, h.Cables()[0].Pull())
			await(true, true)
		})
	}
}

// knows has the kernel enter a neighbour in its table.
func (h *node) knows(ip netip.Addr) {
	h.t.Helper()
	eventually.Succeeds(h.t, limit, func() error {
		_ = h.Do(func() error { // the port is closed
			_, err := net.DialTimeout("tcp", netip.AddrPortFrom(ip, 9).String(), limit)
			return err
		})
		if table := h.run("ip", "neigh", "show", ip.String()); !strings.Contains(table, "lladdr") {
			return fmt.Errorf("the table of neighbours has %q", table)
		}
		return nil
	})
}
