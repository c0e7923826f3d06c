package address

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Errors of a Network.
var (
	ErrHeld    = errors.New("this host already holds the address")
	ErrForeign = errors.New("the address is one of this host's static addresses")
	ErrNoRight = errors.New("this host does not hold the lease on the address")
)

// netlinkTimeout limits each call of the kernel. Only a bug would make one take so long.
const netlinkTimeout = time.Second

// Network is the network of this host, or of the namespace that the calling thread was in at Open.
type Network struct {
	log        *slog.Logger
	handle     *netlink.Handle
	packets    *os.File // raw Ethernet frames; receives ARP
	icmp       *os.File // receives neighbour advertisements; nil: the host has no IPv6
	raw4, raw6 *os.File // send IP packets; raw6 is nil if the host has no IPv6
	monitor    *monitor
	routers    *routers
	routes     *netlink.Handle // for readGateways, which would block handle
	tracked    *netlink.Handle // nil: the kernel has no netfilter
	diag       *requester
	bridges    *requester
	running    sync.WaitGroup

	mu     sync.Mutex
	held   map[netip.Addr]*Held
	left   map[netip.Addr]int // were held on this interface, and no other host has claimed them since
	probes map[*addressProbe]struct{}
}

// Open prepares to give addresses to this host. It needs the capabilities NET_ADMIN and NET_RAW.
func Open(log *slog.Logger) (_ *Network, err error) {
	n := &Network{log: log, routers: newRouters(), held: map[netip.Addr]*Held{}, left: map[netip.Addr]int{},
		probes: map[*addressProbe]struct{}{}}
	n.monitor = newMonitor(n, log)
	defer func() {
		if err != nil {
			_ = n.Close()
		}
	}()
	if n.handle, err = netlink.NewHandle(unix.NETLINK_ROUTE, unix.NETLINK_INET_DIAG); err != nil {
		return nil, fmt.Errorf("netlink: %w", err)
	}
	if n.routes, err = netlink.NewHandle(unix.NETLINK_ROUTE); err != nil {
		return nil, fmt.Errorf("netlink: %w", err)
	}
	if err = errors.Join(n.handle.SetSocketTimeout(netlinkTimeout), n.routes.SetSocketTimeout(netlinkTimeout)); err != nil {
		return nil, fmt.Errorf("netlink: %w", err)
	}
	if n.tracked, err = netlink.NewHandle(unix.NETLINK_NETFILTER); err == nil {
		_ = n.tracked.SetSocketTimeout(netlinkTimeout) // the duration is valid
	}
	if n.diag, err = newRequester(unix.NETLINK_INET_DIAG); err != nil {
		return nil, fmt.Errorf("netlink: %w", err)
	}
	if n.bridges, err = newRequester(unix.NETLINK_ROUTE); err != nil {
		return nil, fmt.Errorf("netlink: %w", err)
	}
	if n.packets, err = socket("packets", unix.AF_PACKET, unix.SOCK_RAW, int(networkOrder(etherARP))); err != nil {
		return nil, fmt.Errorf("raw socket: %w", err)
	}
	if n.raw4, err = socket("raw4", unix.AF_INET, unix.SOCK_RAW, unix.IPPROTO_RAW); err != nil {
		return nil, fmt.Errorf("raw socket: %w", err)
	}
	if err := n.openIPv6(); err != nil {
		log.Info("IPv6 is unavailable on this host", "error", err)
	}
	n.listen(n.packets, ethernetHeader, parseARP, func(packet []byte, _ netip.Addr) (answer, bool) { return parseARPAnswer(packet) })
	n.listen(n.icmp, 0, parseAdvertisement, parseSolicited)
	n.running.Go(n.monitor.run)
	n.running.Go(func() { n.routers.run(n.monitor.done, n.readGateways) })
	return n, nil
}

func (n *Network) openIPv6() (err error) {
	if n.raw6, err = socket("raw6", unix.AF_INET6, unix.SOCK_RAW, unix.IPPROTO_RAW); err == nil {
		n.icmp, err = advertisements()
	}
	return err
}

// Close removes the addresses that are still held.
func (n *Network) Close() error {
	n.mu.Lock()
	all := slices.Collect(maps.Values(n.held))
	n.mu.Unlock()
	var errs []error
	for _, h := range all {
		errs = append(errs, h.Release())
	}
	n.monitor.stop()
	for _, file := range []*os.File{n.packets, n.icmp, n.raw4, n.raw6} {
		if file != nil {
			errs = append(errs, file.Close())
		}
	}
	n.running.Wait()
	n.diag.close()
	n.bridges.close()
	for _, handle := range []*netlink.Handle{n.handle, n.routes, n.tracked} {
		if handle != nil {
			handle.Close()
		}
	}
	return errors.Join(errs...)
}

// listen tells each held address of the claims of others to it, and the monitor of answers.
func (n *Network) listen(file *os.File, skip int, claims func([]byte) (claim, bool), answers func([]byte, netip.Addr) (answer, bool)) {
	if file == nil {
		return
	}
	n.running.Go(func() {
		buffer := make([]byte, 2048)
		for {
			packet, to, err := readPacket(file, buffer)
			select {
			case <-n.monitor.done: // Close stops the monitor before it closes the sockets
				return
			default:
			}
			if err != nil || len(packet) < skip { // a link went down
				continue
			}
			if c, ok := claims(packet[skip:]); ok {
				n.receive(c)
			}
			if a, ok := answers(packet[skip:], to); ok {
				n.monitor.receive(a)
			}
		}
	})
}

func (n *Network) receive(c claim) {
	c.mac = append(net.HardwareAddr(nil), c.mac...)
	n.mu.Lock()
	h := n.held[c.ip]
	for p := range n.probes {
		p.receive(c)
	}
	if index, ok := n.left[c.ip]; ok { // a host that is cut off from the leader learns of the failover only this way
		delete(n.left, c.ip)
		n.running.Go(func() { n.handOver(c.ip, index) })
	}
	n.mu.Unlock()
	if h == nil {
		return
	}
	select {
	case h.claims <- c:
	default: // it has one to answer
	}
}

// Hold gives an address to an interface and announces it, until Release, or until left returns
// nothing. left is called often, and returns how long this host still has the right to the address.
// Others may get that right half a second later.
func (n *Network) Hold(p Place, on Link, left func() time.Duration) (*Held, error) {
	if on.Owns(p.IP) {
		return nil, fmt.Errorf("address %s on %s: %w", p.IP, on.Name, ErrForeign)
	}
	h := newHeld(Config{Kernel: n, IP: p.IP, Index: on.Index, Subnet: p.routeOn(on), Left: left, Logger: n.log})
	h.cfg.Locate = func() (int, netip.Prefix, error) {
		links, err := n.Links()
		if err != nil {
			return 0, netip.Prefix{}, err
		}
		on, err := p.On(links)
		if err == nil && on.Owns(p.IP) {
			err = ErrForeign
		}
		return on.Index, p.routeOn(on), err
	}
	h.forget = func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.held, p.IP)
		n.left[p.IP] = h.cfg.Index
	}
	n.mu.Lock()
	if n.held[p.IP] != nil {
		n.mu.Unlock()
		return nil, fmt.Errorf("address %s: %w", p.IP, ErrHeld)
	}
	n.held[p.IP] = h
	delete(n.left, p.IP)
	n.mu.Unlock()
	if err := h.hold(); err != nil {
		h.forget()
		return nil, err
	}
	return h, nil
}
