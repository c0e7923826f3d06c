package address

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pstorage/itest/harness/eventually"
)

// takeAndAwait is take, and waits until the address is usable. For IPv6 that takes a moment.
func (h *node) takeAndAwait(ip string) *Held {
	h.t.Helper()
	held := h.take(ip)
	eventually.Succeeds(h.t, limit, func() error {
		if route := h.run("ip", "route", "get", ip); !strings.HasPrefix(route, "local") {
			return errors.New(route)
		}
		return nil
	})
	return held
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
				return h.resetLocalClients(netip.MustParseAddr(ip), func(s *netlink.Socket) error {
					err := h.destroy(s)
					if err != nil && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOENT) {
						h.t.Error(err)
					}
					return err
				})
			},
			"without help from the kernel": func(h, _ *node) error {
				return h.resetLocalClients(netip.MustParseAddr(ip), func(*netlink.Socket) error { return unix.EOPNOTSUPP })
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
			held := old.take(ip)
			waiting, _ := h.connect(old.listen(port))
			before, err := old.Connections(netip.MustParseAddr(ip))
			if err != nil {
				t.Fatal(err)
			}
			old.drop(held)
			h.takeAndAwait(ip)
			if err := h.Tickle(before); err != nil {
				t.Fatal(err)
			}
			wantEnded(t, waiting)
		})
	}
}
