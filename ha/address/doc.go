// Package address gives IP addresses to the interfaces of this host for as long as the host has the
// right to them, and tells the network where they are now.
//
// # DESIGN
//
// Invariants:
//   - An address is on an interface only while the host's right to it lasts, and for less than
//     removedWithin longer if this process hangs: the kernel is given each address for a few
//     seconds, again and again. The kernel may be kernelSlack late, so the lifetime ends that much
//     earlier, and an address may expire while a right that is not renewed has under a second left.
//   - An address is announced only while the host has the right to it, and only when the interface
//     has it. A process that was stopped between the check and the announcement sends it late. Then
//     the new owner hears it, and announces the address again.
//   - A host's own addresses stay as they are. A held address is a subnet of its own (/32, /128),
//     so it never takes the place of another, does not go away with it, and is not the source of
//     connections that this host opens.
//
// An announcement for IPv4 is two gratuitous ARP frames, as some systems follow only requests and
// others only replies. In the reply, the target MAC address equals the sender's: otherwise Linux
// ignores it for a second after the last change (arp_process in net/ipv4/arp.c).
//
//	 0  FF FF FF FF FF FF    to all
//	 6  sender MAC
//	12  08 06                ARP
//	14  00 01 08 00 06 04    Ethernet, IPv4
//	20  00 01                request; 00 02: reply
//	22  sender MAC, IP
//	32  target MAC, IP       request: zeros, and the same IP; reply: both the same as the sender's
//
// For IPv6 it is an unsolicited neighbour advertisement with the override flag (RFC 4861, 7.2.6).
//
//	 0  33 33 00 00 00 01    to all nodes
//	 6  sender MAC
//	12  86 DD                IPv6
//	14  60 00 00 00 00 20    32 bytes of payload
//	20  3A FF                ICMPv6, hop limit 255
//	22  IP, FF02::1          from the address itself, to all nodes
//	54  88 00 checksum       neighbour advertisement
//	58  20 00 00 00 IP       override, target
//	78  02 01 MAC            option: link-layer address of the target
//
// A client that waits for the answer to a request sends nothing, so it does not notice that its
// connection is gone. Tickle sends it an acknowledgement of nothing, which it answers. The kernel
// of the new owner knows no such connection, and resets it. That cannot work for a client on
// the old owner itself, whose source is the address too. The old owner aborts such connections when
// it gives up the address for good or hears the new owner, but not while it may still resume. It
// also tickles the guests behind its NAT, which the new owner cannot reach.
//
// A link can have a carrier and lead nowhere. So a host asks others in the subnet for their MAC
// addresses all the time, as a bond's ARP monitor does: by ARP requests and neighbour
// solicitations, which no firewall drops. It is isolated there if nobody answers
// (Network.Isolated). Guests keep a bridge's carrier up and answer too, so a bridge is judged by
// its uplinks (Network.Unplugged), and a neighbour counts only if the bridge has it behind one. An
// uplink is any port but a tap or veth device, or a veth device behind which a peer has answered.
//
// Goroutines: each Held has one. A Network has two that listen to other hosts, one that asks
// them, and one that reads the routing tables. Locks: Network.mu guards the list of held addresses,
// monitor.mu the subnets that are watched, and routers.mu the gateways.
package address
