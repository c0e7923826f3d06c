package address

import (
	"cmp"
	"errors"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"
)

// socket opens a socket that Close ends reads of.
func socket(name string, domain, kind, protocol int) (*os.File, error) {
	fd, err := unix.Socket(domain, kind|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, protocol)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), name), nil
}

func networkOrder(v uint16) uint16 { return v<<8 | v>>8 }

// advertisements opens a socket that receives neighbour advertisements, and nothing else.
func advertisements() (*os.File, error) {
	file, err := socket("icmp", unix.AF_INET6, unix.SOCK_RAW, protocolICMPv6)
	if err != nil {
		return nil, err
	}
	var filter unix.ICMPv6Filter // a set bit blocks a type
	for i := range filter.Data {
		filter.Data[i] = ^uint32(0)
	}
	filter.Data[neighbourAdvertisement/32] &^= 1 << (neighbourAdvertisement % 32)
	fd := int(file.Fd())
	err = errors.Join(unix.SetsockoptICMPv6Filter(fd, protocolICMPv6, unix.ICMPV6_FILTER, &filter),
		unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_RECVPKTINFO, 1))
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// readPacket waits for a packet. to is its destination if the socket is from advertisements.
func readPacket(file *os.File, buffer []byte) (packet []byte, to netip.Addr, err error) {
	raw, err := file.SyscallConn()
	if err != nil {
		return nil, to, err
	}
	var size, controlSize int
	control := make([]byte, unix.CmsgSpace(unix.SizeofInet6Pktinfo))
	waitErr := raw.Read(func(fd uintptr) bool {
		size, controlSize, _, _, err = unix.Recvmsg(int(fd), buffer, control, 0)
		return !errors.Is(err, unix.EAGAIN)
	})
	if err = cmp.Or(waitErr, err); err != nil {
		return nil, to, err
	}
	if controlSize == len(control) { // in6_pktinfo begins with the address
		to = netip.AddrFrom16([16]byte(control[unix.CmsgLen(0):]))
	}
	return buffer[:size], to, nil
}

// sendTo sends a packet at once, or fails.
func sendTo(out *os.File, packet []byte, to unix.Sockaddr) error {
	if out == nil {
		return unix.EAFNOSUPPORT
	}
	raw, err := out.SyscallConn()
	if err != nil {
		return err
	}
	controlErr := raw.Control(func(fd uintptr) { err = unix.Sendto(int(fd), packet, unix.MSG_DONTWAIT, to) })
	return errors.Join(controlErr, err)
}
