package hosts

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"pstorage/itest/harness/eventually"
)

// routerAddress is where router advertisements come from.
const routerAddress = "fe80::1"

// autoconfigure sends router advertisements until the host has its address, if that is one of IPv6.
// With usable set, it also waits for the end of duplicate address detection.
func (h *Host) autoconfigure(usable bool) error {
	own := netip.MustParseAddr(h.address)
	if !own.Is6() {
		return nil
	}
	return eventually.Within(context.Background(), 3*commandTimeout, 100*time.Millisecond, func(context.Context) error {
		if err := h.net.hub.Do(func() error { return advertise(netip.PrefixFrom(own, 64).Masked()) }); err != nil {
			return err
		}
		return h.Do(func() error {
			all, err := netlink.AddrList(nil, netlink.FAMILY_V6)
			has := slices.ContainsFunc(all, func(a netlink.Addr) bool { return a.IP.Equal(own.AsSlice()) })
			tentative := slices.ContainsFunc(all, func(a netlink.Addr) bool { return a.Flags&unix.IFA_F_TENTATIVE != 0 })
			if err == nil && (!has || usable && tentative) {
				return fmt.Errorf("the host has not configured %v, but %v", own, all)
			}
			return err
		})
	})
}

// ExpireTemporary removes the host's temporary IPv6 addresses, as the kernel does after some days.
func (h *Host) ExpireTemporary() error { return h.ip("-6 addr flush dev eth0 temporary") }

// advertise sends one router advertisement (RFC 4861, 4.2 and 4.6.2) to the first switch. Its
// lifetimes exceed those of tests.
func advertise(prefix netip.Prefix) error {
	hub, err := net.InterfaceByName("hub")
	if err != nil {
		return err
	}
	fd, err := unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if err := unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255); err != nil {
		return err
	}
	message := slices.Concat(
		[]byte{134, 0, 0, 0, 64, 0, 0x23, 0x28}, make([]byte, 8), // a default router for 9000 s
		[]byte{3, 4, byte(prefix.Bits()), 0xc0},         // an on-link prefix for autoconfiguration
		[]byte{0, 2, 0, 0, 0, 1, 0, 0}, make([]byte, 4), // valid for 36 h, and preferred for 18 h
		prefix.Addr().AsSlice())
	return unix.Sendto(fd, message, 0, &unix.SockaddrInet6{Addr: netip.IPv6LinkLocalAllNodes().As16(), ZoneId: uint32(hub.Index)})
}
