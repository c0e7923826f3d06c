package address

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"
)

// ResetLocalClients aborts this host's own connections to an address that has left it. The kernel
// gave them that address as their source too, so no packet can reach them any more, not even a
// reset from the new owner. It does nothing while the host has the address. Failures are logged.
func (n *Network) ResetLocalClients(ip netip.Addr) { n.abort(ip, isLocalClient) }

// handOver ends all connections of an address that another host has announced. This host forwards
// no packet that matches one of its sockets, so the servers' ends would block routed guests.
func (n *Network) handOver(ip netip.Addr, index int) {
	if has, _ := n.has(ip); has { // abort reports an error
		return
	}
	n.abort(ip, func(s *netlink.Socket) bool { return s.ID.DestinationPort != 0 })
	n.resetNATGuests(ip, index)
}

// has reports whether an address is this host's.
func (n *Network) has(ip netip.Addr) (bool, error) {
	addresses, err := n.addresses()
	return ip.IsLoopback() || slices.ContainsFunc(addresses, func(a netlink.Addr) bool { return a.IP.Equal(ip.AsSlice()) }), err
}

func isLocalClient(s *netlink.Socket) bool { return s.ID.Destination.Equal(s.ID.Source) }

func (n *Network) abort(ip netip.Addr, which func(*netlink.Socket) bool) {
	if err := n.abortWith(n.destroy, ip, which); err != nil {
		n.log.Warn("cannot reset this host's own connections to an address that has moved. Reconnect those clients", "address", ip, "error", err)
	}
}

// abortWith aborts some of the sockets that have an address as their own, if the host lacks it.
func (n *Network) abortWith(destroy func(*netlink.Socket) error, ip netip.Addr, which func(*netlink.Socket) bool) error {
	if has, err := n.has(ip); err != nil || has {
		return err
	}
	sockets, err := n.sockets(ip)
	left := map[uint64]bool{}
	for _, s := range sockets {
		if !which(s) {
			continue
		}
		if err := destroy(s); err != nil && !errors.Is(err, unix.ENOENT) && s.INode != 0 { // nobody waits on one without an inode
			left[uint64(s.INode)] = true
		}
	}
	return errors.Join(err, disconnect(left))
}

// Reroute makes this host's sockets notice that an address has arrived. For an IPv6 address without
// duplicate detection, the kernel leaves them their cached routes to the old owner. Adding any
// route below those invalidates them.
func (n *Network) Reroute(ip netip.Addr) error {
	if ip.Is4() {
		return nil
	}
	addresses, err := n.addresses()
	i := slices.IndexFunc(addresses, func(a netlink.Addr) bool { return a.IP.Equal(ip.AsSlice()) })
	if i < 0 {
		return err
	}
	r := &netlink.Route{LinkIndex: addresses[i].LinkIndex, Dst: single(0, ip).IPNet, Priority: firstPriority}
	if err := n.handle.RouteReplace(r); err != nil {
		return err
	}
	return n.handle.RouteDel(r)
}

// destroy aborts a connection. It needs a kernel with CONFIG_INET_DIAG_DESTROY.
func (n *Network) destroy(s *netlink.Socket) error {
	request := []byte{s.Family, unix.IPPROTO_TCP, 0, 0, 0xFF, 0xFF, 0xFF, 0xFF} // struct inet_diag_req_v2, for all states
	request = binary.BigEndian.AppendUint16(request, s.ID.SourcePort)
	request = binary.BigEndian.AppendUint16(request, s.ID.DestinationPort)
	for _, ip := range []net.IP{s.ID.Source, s.ID.Destination} {
		var field [net.IPv6len]byte
		if s.Family == unix.AF_INET {
			ip = ip.To4()
		}
		copy(field[:], ip)
		request = append(request, field[:]...)
	}
	for _, word := range []uint32{s.ID.Interface, s.ID.Cookie[0], s.ID.Cookie[1]} {
		request = binary.NativeEndian.AppendUint32(request, word)
	}
	_, err := n.diag.do(nl.SOCK_DESTROY, unix.NLM_F_ACK, request)
	return err
}

// disconnect aborts connections through the descriptors of the processes that have them, which
// works on every kernel since 5.6. It removes from inodes the sockets that it has aborted.
func disconnect(inodes map[uint64]bool) error {
	if len(inodes) == 0 {
		return nil
	}
	processes, err := os.ReadDir("/proc")
	for _, process := range processes {
		pid, notProcess := strconv.Atoi(process.Name())
		if notProcess != nil || len(inodes) == 0 {
			continue
		}
		directory := "/proc/" + process.Name() + "/fd/"
		descriptors, _ := os.ReadDir(directory) // the process may have exited
		for _, d := range descriptors {
			var inode uint64
			target, _ := os.Readlink(directory + d.Name())
			if _, other := fmt.Sscanf(target, "socket:[%d]", &inode); other != nil || !inodes[inode] {
				continue
			}
			fd, _ := strconv.Atoi(d.Name())
			if err = disconnectDescriptor(pid, fd, inode); err == nil {
				delete(inodes, inode)
			}
		}
	}
	if len(inodes) > 0 {
		return errors.Join(errors.New("the kernel lacks CONFIG_INET_DIAG_DESTROY, and a socket belongs to no accessible process"), err)
	}
	return nil
}

func disconnectDescriptor(pid, fd int, inode uint64) error {
	process, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return err
	}
	defer unix.Close(process)
	socket, err := unix.PidfdGetfd(process, fd, 0)
	if err != nil {
		return err
	}
	defer unix.Close(socket)
	var stat unix.Stat_t
	if err := unix.Fstat(socket, &stat); err != nil || stat.Ino != inode || stat.Mode&unix.S_IFMT != unix.S_IFSOCK {
		return err // the process has closed the socket, and reused the descriptor
	}
	if err := unix.Shutdown(socket, unix.SHUT_RDWR); !errors.Is(err, unix.ENOTCONN) {
		return err
	}
	return nil
}
