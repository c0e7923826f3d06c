package address

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Connection is a TCP connection to an address of this host.
type Connection struct{ Local, Remote netip.AddrPort }

func (c Connection) String() string { return c.Local.String() + " " + c.Remote.String() }

// ParseConnection parses what String returns.
func ParseConnection(text string) (c Connection, err error) {
	local, remote, _ := strings.Cut(text, " ")
	c.Local, err = netip.ParseAddrPort(local)
	if err == nil {
		c.Remote, err = netip.ParseAddrPort(remote)
	}
	if err == nil && c.Local.Addr().Is4() != c.Remote.Addr().Is4() {
		err = errors.New("the addresses belong to different address families")
	}
	if err != nil {
		return Connection{}, fmt.Errorf("connection %q: %w", text, err)
	}
	return c, nil
}

// established is the state of a connection on which both sides may send (linux/tcp_states.h).
const established = 1

// Connections lists the established connections to an address, whichever process has them.
func (n *Network) Connections(ip netip.Addr) (all []Connection, err error) {
	sockets, err := n.sockets(ip)
	for _, s := range sockets {
		if remote, ok := netip.AddrFromSlice(s.ID.Destination); ok && s.State == established {
			all = append(all, Connection{
				Local:  netip.AddrPortFrom(ip, s.ID.SourcePort),
				Remote: netip.AddrPortFrom(remote.Unmap(), s.ID.DestinationPort),
			})
		}
	}
	return all, err
}

// sockets lists the TCP sockets that have a local address.
func (n *Network) sockets(ip netip.Addr) (all []*netlink.Socket, err error) {
	families := []uint8{unix.AF_INET6}
	if ip.Is4() {
		families = append(families, unix.AF_INET) // a socket for IPv6 may take connections of IPv4
	}
	for _, family := range families {
		sockets, err := n.handle.SocketDiagTCP(family)
		if err != nil && !errors.Is(err, netlink.ErrDumpInterrupted) {
			return nil, fmt.Errorf("cannot list the connections to %s: %w", ip, err)
		}
		for _, s := range sockets {
			if s.ID.Source.Equal(ip.AsSlice()) {
				all = append(all, s)
			}
		}
	}
	return all, nil
}

// Tickle ends connections that another host had under an address that is now this host's: the
// clients learn that at once. It leaves connections that this host has itself.
func (n *Network) Tickle(all []Connection) error {
	var errs []error
	for _, c := range all {
		if err := n.tickle(c); err != nil {
			errs = append(errs, fmt.Errorf("cannot send a tickle ACK to %s: %w", c.Remote, err))
		}
	}
	return errors.Join(errs...)
}

func (n *Network) tickle(c Connection) error {
	out, to := n.raw4, unix.Sockaddr(nil)
	if remote := c.Remote.Addr(); remote.Is4() {
		to = &unix.SockaddrInet4{Addr: remote.As4()}
	} else {
		out, to = n.raw6, &unix.SockaddrInet6{Addr: remote.As16()}
	}
	return errors.Join(sendTo(out, tickle(c), to), sendTo(out, natTickle(c), to))
}

// Silence makes the end of a connection inaudible: when it is closed, the client is told nothing.
// Without that the kernel ends it with a packet from an address that this host may have no more.
func Silence(c syscall.Conn) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_REPAIR, 1) })
	return errors.Join(controlErr, err)
}
