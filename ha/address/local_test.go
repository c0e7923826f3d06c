package address

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

// takeAndAwait is take, and waits until the address is usable. For IPv6 that takes a moment.
func (h *node) takeAndAwait(ip string) *Held {
	h.t.Helper()
	held := h.take(ip)
	h.awaitLocal(ip)
	return held
}

func (h *node) awaitLocal(ip string) {
	h.t.Helper()
	eventually.Succeeds(h.t, limit, func() error {
		if route := h.run("ip", "route", "get", ip); !strings.HasPrefix(route, "local") {
			return errors.New(route)
		}
		return nil
	})
}

// connect returns both ends of a new connection from the host to a listener.
func (h *node) connect(l *net.TCPListener) (client, server *net.TCPConn) {
	h.t.Helper()
	client = h.dial(l.Addr().String())
	server, err := l.AcceptTCP()
	if err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() { server.Close() })
	return client, server
}

func wantEnded(t *testing.T, c net.Conn) {
	t.Helper()
	_ = c.SetReadDeadline(time.Now().Add(limit))
	if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("the client still waits: %v", err)
	}
}

func wantWorking(t *testing.T, client, server net.Conn) {
	t.Helper()
	_ = client.SetReadDeadline(time.Now().Add(limit))
	_, writeErr := server.Write([]byte{1})
	if _, err := io.ReadFull(client, make([]byte, 1)); err != nil || writeErr != nil {
		t.Errorf("the connection has ended: %v, %v", writeErr, err)
	}
}

func TestLocalClientsAreResetWhenTheAddressHasLeft(t *testing.T) {
	for ip, port := range moved {
		for name, reset := range map[string]func(h, next *node) error{
			"by the kernel": func(h, _ *node) error {
				return h.abortWith(func(s *netlink.Socket) error {
					err := h.destroy(s)
					if err != nil && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOENT) {
						h.t.Error(err)
					}
					return err
				}, netip.MustParseAddr(ip), isLocalClient)
			},
			"without help from the kernel": func(h, _ *node) error {
				return h.abortWith(func(*netlink.Socket) error { return unix.EOPNOTSUPP }, netip.MustParseAddr(ip), isLocalClient)
			},
			"when another host announces it": func(_, next *node) error { next.take(ip); return nil },
		} {
			t.Run(ip+" "+name, func(t *testing.T) {
				t.Parallel()
				all := newNodes(t, 2)
				h := all[0]
				held := h.takeAndAwait(ip)
				waiting, _ := h.connect(h.listen(port))
				other, otherServer := h.connect(h.listen("10.77.0.1:3260"))
				h.drop(held)
				if err := reset(h, all[1]); err != nil {
					t.Fatal(err)
				}
				wantEnded(t, waiting)
				wantWorking(t, other, otherServer)
			})
		}
	}
}

func TestAnotherProcessResetsLocalClientsIfTheHolderHangs(t *testing.T) {
	for ip, port := range moved {
		t.Run(ip, func(t *testing.T) {
			t.Parallel()
			all := newNodes(t, 2)
			h, host := all[0], single(0, netip.MustParseAddr(ip)).IPNet.String()
			h.run("ip", "address", "add", host, "dev", "eth0", "nodad", "valid_lft", strconv.Itoa(longestLifetime), "preferred_lft", "0")
			h.expectDepartures()
			h.awaitLocal(ip)
			waiting, _ := h.connect(h.listen(port))
			h.run("ip", "address", "flush", "to", host)
			all[1].take(ip)
			wantEnded(t, waiting)
		})
	}
}

// The lease lapses while no leader is elected, and the host then resumes.
func TestLocalClientsSurviveIfTheAddressReturns(t *testing.T) {
	for ip, port := range moved {
		t.Run(ip, func(t *testing.T) {
			t.Parallel()
			h := newNodes(t, 1)[0]
			held := h.takeAndAwait(ip)
			client, server := h.connect(h.listen(port))
			h.drop(held)
			h.takeAndAwait(ip)
			h.ResetLocalClients(netip.MustParseAddr(ip))
			wantWorking(t, client, server)
		})
	}
}

func TestLocalClientsAreResetWhenTheAddressArrives(t *testing.T) {
	for ip, port := range moved {
		t.Run(ip, func(t *testing.T) {
			t.Parallel()
			all := newNodes(t, 2)
			old, h := all[0], all[1]
			h.awaitSettled()
			held := old.take(ip)
			waiting, _ := h.connect(old.listen(port))
			before, err := old.Connections(netip.MustParseAddr(ip))
			if err != nil {
				t.Fatal(err)
			}
			old.drop(held)
			h.takeAndAwait(ip)
			if err := errors.Join(h.Reroute(netip.MustParseAddr(ip)), h.Tickle(before)); err != nil {
				t.Fatal(err)
			}
			wantEnded(t, waiting)
		})
	}
}

// awaitSettled waits for the end of duplicate address detection, which invalidates cached routes.
func (h *node) awaitSettled() {
	h.t.Helper()
	eventually.Succeeds(h.t, limit, func() error {
		if has := h.run("ip", "addr"); strings.Contains(has, "tentative") || !strings.Contains(has, "fe80") {
			return errors.New(has)
		}
		return nil
	})
}

func TestGuestsBehindNATAreResetWhenTheAddressMoves(t *testing.T) {
	for ip, subnet := range map[string]string{"10.77.0.100": "10.99.0.%d/24", "fd77::100": "fd99::%d/64"} {
		t.Run(ip, func(t *testing.T) {
			t.Parallel()
			all := newNodes(t, 3)
			h, next, guest := all[0], all[1], all[2]
			private, err := h.net.Switch("nat")
			hosts.Require(t, err)
			gateway := netip.MustParsePrefix(fmt.Sprintf(subnet, 1))
			hosts.Require(t, errors.Join(private.Plug(h.Host, "virbr0", gateway.String()), private.Plug(guest.Host, "eth1", fmt.Sprintf(subnet, 2))))
			guest.run("ip", "link", "del", "eth0")
			guest.run("ip", "route", "add", "default", "via", gateway.Addr().String())
			h.run("sh", "-c", "echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding")
			h.run("nft", "add table inet t; add chain inet t c { type nat hook postrouting priority 100; }; add rule inet t c iif virbr0 masquerade")
			h.awaitSettled()
			held := h.takeAndAwait(ip)
			waiting, _ := guest.connect(h.listen(moved[ip]))
			h.drop(held)
			held = next.takeAndAwait(ip)
			wantEnded(t, waiting)

			waiting, _ = guest.connect(next.listen(moved[ip]))
			before, err := next.Connections(netip.MustParseAddr(ip))
			hosts.Require(t, err)
			next.drop(held)
			h.takeAndAwait(ip)
			hosts.Require(t, errors.Join(h.Reroute(netip.MustParseAddr(ip)), h.Tickle(before)))
			wantEnded(t, waiting)
		})
	}
}
