package address

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

// limit is how long tests wait for what happens within milliseconds.
const limit = 30 * time.Second

func forever() time.Duration { return time.Hour }

// node is a host in a namespace.
type node struct {
	t   *testing.T
	net *hosts.Net
	*hosts.Host
	*Network
}

// newNodes creates hosts on a switch. Host i has the addresses 10.77.0.(i+1)/24 and fd77::(i+1)/64.
func newNodes(t *testing.T, count int) (all []*node) {
	t.Helper()
	n := hosts.ForTest(t, count)
	for i := range count {
		h := &node{t: t, net: n, Host: n.Host(i)}
		h.run("ip", "addr", "add", fmt.Sprintf("fd77::%d/64", i+1), "dev", "eth0", "nodad")
		if err := h.Do(func() (err error) { h.Network, err = Open(slog.New(slog.DiscardHandler)); return err }); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := h.Network.Close(); err != nil {
				t.Error(err)
			}
		})
		all = append(all, h)
	}
	return all
}

func (h *node) run(command ...string) string {
	h.t.Helper()
	line := append(h.Enter(), command...)
	out, err := exec.CommandContext(h.t.Context(), line[0], line[1:]...).CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s: %v: %s", strings.Join(command, " "), err, out)
	}
	return string(out)
}

func (h *node) links() []Link {
	h.t.Helper()
	links, err := h.Links()
	if err != nil {
		h.t.Fatal(err)
	}
	return links
}

// take gives an address to the host.
func (h *node) take(text string) *Held {
	h.t.Helper()
	p, err := ParsePlace(text)
	if err != nil {
		h.t.Fatal(err)
	}
	link, err := p.On(h.links())
	if err != nil {
		h.t.Fatal(err)
	}
	held, err := h.Hold(p, link, forever)
	if err != nil {
		h.t.Fatal(err)
	}
	return held
}

func (h *node) drop(held *Held) {
	h.t.Helper()
	if err := held.Release(); err != nil {
		h.t.Fatal(err)
	}
}

func (h *node) mac() string { return strings.Fields(h.run("ip", "-o", "link", "show", "eth0"))[16] }

// believes waits until the host has an address in its table of neighbours with this MAC address. It
// sends nothing to find out.
func (h *node) believes(ip, mac string) {
	h.t.Helper()
	eventually.Succeeds(h.t, limit, func() error {
		if table := h.run("ip", "neigh", "show", ip); !strings.Contains(table, mac) {
			return fmt.Errorf("the table of neighbours has %q, want %s", table, mac)
		}
		return nil
	})
}

func (h *node) listen(address string) (l *net.TCPListener) {
	h.t.Helper()
	if err := h.Do(func() (err error) {
		l, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)))
		return err
	}); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { l.Close() })
	return l
}

func (h *node) dial(address string) (c *net.TCPConn) {
	h.t.Helper()
	if err := h.Do(func() (err error) {
		c, err = net.DialTCP("tcp", nil, net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address)))
		return err
	}); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { c.Close() })
	return c
}

var moved = map[string]string{"10.77.0.100": "10.77.0.100:3260", "fd77::100": "[fd77::100]:3260"}

// TestNeighboursFollowAnAddress: a client that has the old host's MAC address in its table has the
// new one's at once, also when the address moves several times within a second.
func TestNeighboursFollowAnAddress(t *testing.T) {
	for ip, port := range moved {
		t.Run(ip, func(t *testing.T) {
			t.Parallel()
			all := newNodes(t, 3)
			a, b, client := all[0], all[1], all[2]
			held := a.take(ip)
			a.listen(port)
			client.dial(port)
			client.believes(ip, a.mac())
			for _, h := range []*node{b, a, b} {
				a.drop(held)
				held = h.take(ip)
				client.believes(ip, h.mac())
			}
		})
	}
}

// TestClientsOfAMovedAddressAreResetAtOnce: a client waits for an answer. The old host says nothing
// to it when it closes the connection, and the new one resets it (resource-agents 2076).
func TestClientsOfAMovedAddressAreResetAtOnce(t *testing.T) {
	for ip, port := range moved {
		t.Run(ip, func(t *testing.T) {
			t.Parallel()
			all := newNodes(t, 3)
			a, b, client := all[0], all[1], all[2]
			held := a.take(ip)
			listener := a.listen(port)
			waiting := client.dial(port)
			server, err := listener.AcceptTCP()
			if err != nil {
				t.Fatal(err)
			}
			before, err := a.Connections(netip.MustParseAddr(ip))
			if err != nil {
				t.Fatal(err)
			}
			want := Connection{netip.MustParseAddrPort(port), waiting.LocalAddr().(*net.TCPAddr).AddrPort()}
			if !slices.Equal(before, []Connection{want}) {
				t.Fatalf("connections: %v, want %v", before, want)
			}
			a.drop(held)
			if err := errors.Join(Silence(server), server.Close()); err != nil {
				t.Fatal(err)
			}
			b.take(ip)
			b.listen(port)
			if err := b.Tickle(before); err != nil {
				t.Fatal(err)
			}
			if err := waiting.SetReadDeadline(time.Now().Add(limit)); err != nil {
				t.Fatal(err)
			}
			if _, err := waiting.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("the client learns: %v; want a reset", err)
			}
		})
	}
}

func TestTheKernelTakesAnAddressFromAHostThatHangs(t *testing.T) {
	t.Parallel()
	h := newNodes(t, 1)[0]
	for _, ip := range []string{"10.77.0.100", "fd77::100"} {
		link, err := Choose(h.links(), netip.MustParseAddr(ip))
		if err != nil {
			t.Fatal(err)
		}
		if err := h.Set(link.Index, netip.MustParseAddr(ip), netip.Prefix{}, 1); err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(h.run("ip", "addr"), ip+"/") {
			t.Errorf("%s was not given to the interface", ip)
		}
		eventually.Succeeds(t, limit, func() error {
			if strings.Contains(h.run("ip", "addr"), ip+"/") {
				return errors.New(ip + " is still there")
			}
			return nil
		})
	}
}

// R17left.
func TestAnAddressThatWasLeftIsWithdrawn(t *testing.T) {
	t.Parallel()
	h := newNodes(t, 1)[0]
	for left, own := range map[string]string{"10.77.0.100": "10.77.0.1", "fd77::100": "fd77::1"} {
		ip := netip.MustParseAddr(left)
		link, err := Choose(h.links(), ip)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(h.Set(link.Index, ip, netip.Prefix{}, longestLifetime), h.Withdraw(ip), h.Withdraw(netip.MustParseAddr(own))); err != nil {
			t.Fatal(err)
		}
		if has := h.run("ip", "addr"); strings.Contains(has, left+"/") || !strings.Contains(has, own+"/") {
			t.Errorf("the host has\n%s", has)
		}
	}
}

func TestAHeldAddressLivesBesideTheHostsOwn(t *testing.T) {
	t.Parallel()
	h := newNodes(t, 1)[0]
	before := h.links()
	held := h.take("10.77.0.100")
	for i, l := range h.links() {
		if !slices.Equal(l.Subnets, before[i].Subnets) {
			t.Errorf("%s: %v is taken for the host's own", l.Name, l.Subnets)
		}
	}
	if p, err := ParsePlace("10.77.0.100"); err != nil {
		t.Fatal(err)
	} else if _, err := h.Hold(p, before[1], forever); !errors.Is(err, ErrHeld) {
		t.Errorf("held twice: %v", err)
	}
	if p, err := ParsePlace("10.77.0.1"); err != nil {
		t.Fatal(err)
	} else if _, err := h.Hold(p, before[1], forever); !errors.Is(err, ErrForeign) {
		t.Errorf("the host's own address is held: %v", err)
	}
	h.run("ip", "addr", "del", "10.77.0.1/24", "dev", "eth0")
	if !strings.Contains(h.run("ip", "addr"), "10.77.0.100/32") {
		t.Error("the address went away with the host's own")
	}
	h.drop(held)
}

func TestASubnetOfItsOwnIsReachedAsLongAsOneOfItsAddressesIsHeld(t *testing.T) {
	t.Parallel()
	h := newNodes(t, 1)[0]
	for _, subnet := range []string{"10.99.0.%d/24", "fd99::%d/64"} {
		first, second := h.take(fmt.Sprintf(subnet, 1)+"%eth0"), h.take(fmt.Sprintf(subnet, 2)+"%eth0")
		prefix := netip.MustParsePrefix(fmt.Sprintf(subnet, 1)).Masked().String()
		routes := func() int { return strings.Count(h.run("ip", "route", "show", "table", "main", prefix), prefix) }
		if strings.Contains(prefix, ":") {
			routes = func() int {
				return strings.Count(h.run("ip", "-6", "route", "show", "table", "main", prefix), "dev eth0")
			}
		}
		for want, held := range []*Held{nil, first, second} {
			if held != nil {
				h.drop(held)
			}
			if got := routes(); got != 2-want {
				t.Errorf("%s has %d routes with %d addresses held", prefix, got, 2-want)
			}
		}
	}
}

func TestPortsOfABridgeAreNoPlaceForAddresses(t *testing.T) {
	t.Parallel()
	h := newNodes(t, 1)[0]
	h.run("ip", "link", "add", "br0", "type", "bridge")
	h.run("ip", "link", "set", "eth0", "master", "br0")
	h.run("ip", "addr", "add", "10.77.0.9/24", "dev", "br0")
	h.run("ip", "link", "set", "br0", "up")
	eventually.Succeeds(t, limit, func() error { // the bridge has a link once its port is forwarding
		if l, err := Choose(h.links(), netip.MustParseAddr("10.77.0.100")); err != nil || l.Name != "br0" {
			return fmt.Errorf("on %q, %w", l.Name, err)
		}
		return nil
	})
}

func TestAProbeFindsTheMachineThatHasAnAddress(t *testing.T) {
	t.Parallel()
	all := newNodes(t, 2)
	links := all[0].links()
	for text, want := range map[string]error{"10.77.0.2": ErrConflict, "fd77::2": ErrConflict, "10.77.0.100": nil, "fd77::100": nil} {
		ip := netip.MustParseAddr(text)
		on, err := Choose(links, ip)
		if err != nil {
			t.Fatal(err)
		}
		if err := all[0].Probe(t.Context(), ip, on, links); !errors.Is(err, want) {
			t.Errorf("%s: %v, want %v", ip, err, want)
		}
	}
}
