package zeroconf

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"
)

// ErrNoNetwork: there is no network for multicasts.
var ErrNoNetwork = errors.New("no network supports multicast")

const (
	// port is the port of multicast DNS.
	port = 5353
	// pause is the least time between two multicasts.
	pause = time.Second
	// announcements is how often a new server announces itself without being asked.
	announcements = 2
	// maxPacket is the largest message of multicast DNS.
	maxPacket = 9000
)

// group returns the multicast address for the family of an address.
func group(like netip.Addr) netip.AddrPort {
	if like.Is4() {
		return netip.AddrPortFrom(netip.AddrFrom4([4]byte{224, 0, 0, 251}), port)
	}
	return netip.AddrPortFrom(netip.MustParseAddr("ff02::fb"), port)
}

func network(like netip.Addr) string {
	if like.Is4() {
		return "udp4"
	}
	return "udp6"
}

// Announcement makes a metadata server known on its network.
type Announcement struct {
	server Server
	conn   *net.UDPConn
	near   []netip.Prefix // addresses of the network
	ended  chan struct{}
	sent   time.Time // the last multicast
}

// Announce announces the server on the network that its address belongs to, and on no other, until
// Close. ErrNoNetwork: that is loopback, or has no multicasts.
func Announce(s Server) (*Announcement, error) {
	link, near, err := linkOf(s.Address.Addr())
	if err != nil {
		return nil, err
	}
	to := group(s.Address.Addr())
	conn, err := net.ListenMulticastUDP(network(to.Addr()), link, net.UDPAddrFromAddrPort(to))
	if err != nil {
		return nil, fmt.Errorf("announce %s: %w", s.Address, err)
	}
	if err := checkReceives(conn, to.Addr()); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	a := &Announcement{server: s, conn: conn, near: near, ended: make(chan struct{})}
	go a.serve()
	return a, nil
}

// linkOf returns the network interface that has an address, with its networks.
func linkOf(address netip.Addr) (*net.Interface, []netip.Prefix, error) {
	links, err := net.Interfaces()
	if err != nil {
		return nil, nil, err
	}
	for _, link := range links {
		near := prefixes(link)
		if !slices.ContainsFunc(near, func(p netip.Prefix) bool { return p.Addr() == address }) {
			continue
		}
		if !speaks(link) {
			break
		}
		return &link, near, nil
	}
	return nil, nil, fmt.Errorf("announce %s: %w", address, ErrNoNetwork)
}

// speaks tells whether a network interface can send multicasts to other machines.
func speaks(link net.Interface) bool {
	const wanted = net.FlagUp | net.FlagMulticast
	return link.Flags&wanted == wanted && link.Flags&net.FlagLoopback == 0
}

func prefixes(link net.Interface) (out []netip.Prefix) {
	all, _ := link.Addrs() // an interface that is being removed has none
	for _, a := range all {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			out = append(out, p)
		}
	}
	return out
}

// checkReceives makes the socket's multicasts reach programs on this machine, too.
func checkReceives(conn *net.UDPConn, like netip.Addr) error {
	return option(conn, func(fd int) error {
		if like.Is4() {
			return unix.SetsockoptInt(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_LOOP, 1)
		}
		return unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_LOOP, 1)
	})
}

func option(conn *net.UDPConn, set func(fd int) error) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var failed error
	return errors.Join(raw.Control(func(fd uintptr) { failed = set(int(fd)) }), failed)
}

// serve announces the server, then answers questions.
func (a *Announcement) serve() {
	defer close(a.ended)
	buffer := make([]byte, maxPacket)
	for told := 0; ; {
		if told < announcements && time.Since(a.sent) >= pause {
			a.tell(&dns.Msg{Response: true, Authoritative: true, Answer: a.server.records()})
			told++
		}
		var until time.Time
		if told < announcements {
			until = a.sent.Add(pause)
		}
		if a.conn.SetReadDeadline(until) != nil {
			return
		}
		n, from, err := a.conn.ReadFromUDPAddrPort(buffer)
		if err == nil {
			a.receive(buffer[:n], from)
		} else if !errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
}

// receive answers a question if it comes from the server's network.
func (a *Announcement) receive(packet []byte, from netip.AddrPort) {
	isNear := func(p netip.Prefix) bool { return p.Contains(from.Addr().Unmap().WithZone("")) }
	var question dns.Msg
	if !slices.ContainsFunc(a.near, isNear) || question.Unpack(packet) != nil {
		return
	}
	reply := a.server.answer(&question)
	switch {
	case reply == nil:
	case from.Port() != port:
		if packed, err := once(reply, &question).Pack(); err == nil {
			_, _ = a.conn.WriteToUDPAddrPort(packed, from) // on an error the client asks again
		}
	case time.Since(a.sent) >= pause:
		a.tell(reply)
	}
}

// tell sends a message to the multicast group.
func (a *Announcement) tell(message *dns.Msg) {
	a.sent = time.Now()
	if packed, err := message.Pack(); err == nil {
		_, _ = a.conn.WriteToUDPAddrPort(packed, group(a.server.Address.Addr())) // on an error other machines still get answers to their questions
	}
}

// Close withdraws the announcement, so that other machines forget the server.
func (a *Announcement) Close() error {
	packed, err := a.server.goodbye().Pack()
	if err == nil {
		_, err = a.conn.WriteToUDPAddrPort(packed, group(a.server.Address.Addr()))
	}
	err = errors.Join(err, a.conn.Close())
	<-a.ended
	return err
}
