package address

import (
	"encoding/binary"
	"net"
	"net/netip"
)

// Numbers from the standards.
const (
	etherIPv4 = 0x0800
	etherARP  = 0x0806
	etherIPv6 = 0x86DD

	arpRequest = 1
	arpReply   = 2

	protocolTCP    = 6
	protocolICMPv6 = 58

	neighbourSolicitation  = 135
	neighbourAdvertisement = 136
	optionSourceMAC        = 1
	optionTargetMAC        = 2
	flagSolicited          = 0x40
	flagOverride           = 0x20

	flagSYN = 0x02
	flagACK = 0x10

	ethernetHeader = 14
	ipv4Header     = 20
	ipv6Header     = 40
	tcpHeader      = 20
)

var (
	toAll       = net.HardwareAddr{0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF}
	toAllNodes  = net.HardwareAddr{0x33, 0x33, 0, 0, 0, 1}
	allNodes    = netip.MustParseAddr("ff02::1")
	noMAC       = make(net.HardwareAddr, 6)
	tickleTTL   = byte(64)
	tickleSpace = uint16(1234) // receive window of a tickle; shows it to people who look at packets
)

// announcement returns the frames that tell an address's place to all hosts.
func announcement(ip netip.Addr, mac net.HardwareAddr) [][]byte {
	if ip.Is4() {
		return [][]byte{gratuitousARP(ip, mac, arpRequest), gratuitousARP(ip, mac, arpReply)}
	}
	return [][]byte{advertisement(ip, mac)}
}

func ethernet(to, from net.HardwareAddr, kind uint16) []byte {
	frame := append(append(make([]byte, 0, 128), to...), from...)
	return binary.BigEndian.AppendUint16(frame, kind)
}

// station is a host's addresses in one network.
type station struct {
	ip  netip.Addr
	mac net.HardwareAddr
}

func arp(to net.HardwareAddr, operation uint16, sender, target station) []byte {
	frame := append(ethernet(to, sender.mac, etherARP), 0, 1, 8, 0, 6, 4)
	frame = binary.BigEndian.AppendUint16(frame, operation)
	frame = append(append(frame, sender.mac...), sender.ip.AsSlice()...)
	return append(append(frame, target.mac...), target.ip.AsSlice()...)
}

func gratuitousARP(ip netip.Addr, mac net.HardwareAddr, operation uint16) []byte {
	target := station{ip, noMAC}
	if operation == arpReply {
		target.mac = mac
	}
	return arp(toAll, operation, station{ip, mac}, target)
}

// neighbourDiscovery returns the frame with a message about the address target. The message ends
// with an option that has the sender's MAC address, unless option is 0.
func neighbourDiscovery(from, to station, kind, flags byte, target netip.Addr, option byte) []byte {
	message := append([]byte{kind, 0, 0, 0, flags, 0, 0, 0}, target.AsSlice()...)
	if option != 0 {
		message = append(append(message, option, 1), from.mac...)
	}
	binary.BigEndian.PutUint16(message[2:], checksum(pseudoHeader(from.ip, to.ip, protocolICMPv6, len(message)), message))
	frame := append(ethernet(to.mac, from.mac, etherIPv6), ipv6(from.ip, to.ip, protocolICMPv6, 255, len(message))...)
	return append(frame, message...)
}

// advertisement returns an unsolicited neighbour advertisement with the override flag.
func advertisement(ip netip.Addr, mac net.HardwareAddr) []byte {
	return neighbourDiscovery(station{ip, mac}, station{allNodes, toAllNodes}, neighbourAdvertisement, flagOverride, ip, optionTargetMAC)
}

// probe returns the frame that asks a neighbour for its MAC address. If that is known, nobody else
// gets the frame.
func probe(from, to station) []byte {
	ip := to.ip
	switch {
	case ip.Is4() && to.mac == nil:
		return arp(toAll, arpRequest, from, station{ip, noMAC})
	case ip.Is4():
		return arp(to.mac, arpRequest, from, station{ip, noMAC})
	case to.mac == nil:
		to = solicitedNode(ip)
	}
	return neighbourDiscovery(from, to, neighbourSolicitation, 0, ip, optionSourceMAC)
}

// conflictProbe returns the frame that asks whether any host has an address. It names no sender
// address, so it changes no neighbour's table (RFC 5227, 2.1.1; RFC 4862, 5.4.2).
func conflictProbe(ip netip.Addr, mac net.HardwareAddr) []byte {
	if ip.Is4() {
		return arp(toAll, arpRequest, station{netip.IPv4Unspecified(), mac}, station{ip, noMAC})
	}
	return neighbourDiscovery(station{netip.IPv6Unspecified(), mac}, solicitedNode(ip), neighbourSolicitation, 0, ip, 0)
}

// solicitedNode returns the multicast group that the owner of an address is in (RFC 4291, 2.7.1).
func solicitedNode(ip netip.Addr) station {
	b := ip.As16()
	group := [16]byte{0xFF, 2, 11: 1, 0xFF, b[13], b[14], b[15]}
	return station{netip.AddrFrom16(group), net.HardwareAddr{0x33, 0x33, 0xFF, b[13], b[14], b[15]}}
}

func ipv6(from, to netip.Addr, protocol, hops byte, payload int) []byte {
	header := binary.BigEndian.AppendUint16([]byte{0x60, 0, 0, 0}, uint16(payload))
	return append(append(append(header, protocol, hops), from.AsSlice()...), to.AsSlice()...)
}

// ipv4 returns a header without a checksum, which the kernel adds.
func ipv4(from, to netip.Addr, protocol, hops byte, payload int) []byte {
	header := binary.BigEndian.AppendUint16([]byte{0x45, 0}, uint16(ipv4Header+payload))
	header = append(header, 0, 0, 0x40, 0, hops, protocol, 0, 0) // not to be fragmented
	return append(append(header, from.AsSlice()...), to.AsSlice()...)
}

// completeIPv4 adds the header's checksum to a packet that bypasses the kernel's IP layer.
func completeIPv4(packet []byte) []byte {
	binary.BigEndian.PutUint16(packet[10:], checksum(packet[:ipv4Header]))
	return packet
}

// tickle returns the packet that makes a client show its sequence numbers: an acknowledgement of
// nothing.
func tickle(c Connection) []byte { return emptySegment(c, flagACK) }

// natTickle is a tickle for a client behind Linux's connection tracking, which does not translate
// an acknowledgement outside the window. It lets a SYN-ACK pass, and the client answers (RFC 5961,
// 4.2).
func natTickle(c Connection) []byte { return emptySegment(c, flagSYN|flagACK) }

func emptySegment(c Connection, flags byte) []byte {
	segment := binary.BigEndian.AppendUint16(nil, c.Local.Port())
	segment = binary.BigEndian.AppendUint16(segment, c.Remote.Port())
	segment = append(segment, 0, 0, 0, 0, 0, 0, 0, 0, tcpHeader/4<<4, flags) // sequence number 0, acknowledges 0
	segment = binary.BigEndian.AppendUint16(segment, tickleSpace)
	segment = append(segment, 0, 0, 0, 0)
	from, to := c.Local.Addr(), c.Remote.Addr()
	binary.BigEndian.PutUint16(segment[16:], checksum(pseudoHeader(from, to, protocolTCP, len(segment)), segment))
	header := ipv6
	if from.Is4() {
		header = ipv4
	}
	return append(header(from, to, protocolTCP, tickleTTL, len(segment)), segment...)
}

// pseudoHeader returns what the checksum of a payload covers besides the payload. The order and the
// width of the fields differ between IPv4 and IPv6, but not their sum.
func pseudoHeader(from, to netip.Addr, protocol byte, length int) []byte {
	return binary.BigEndian.AppendUint16(append(append(from.AsSlice(), to.AsSlice()...), 0, protocol), uint16(length))
}

// checksum is the Internet checksum (RFC 1071) of parts of even length.
func checksum(parts ...[]byte) uint16 {
	var sum uint32
	for _, part := range parts {
		for ; len(part) > 0; part = part[2:] {
			sum += uint32(binary.BigEndian.Uint16(part))
		}
	}
	for sum > 0xFFFF {
		sum = sum&0xFFFF + sum>>16
	}
	return ^uint16(sum)
}

// claim is an address that another host says to have.
type claim station

// parseARP returns the claim in an ARP frame without the Ethernet header. A host that only asks
// whether an address is free claims nothing: then the sender's IP is zero.
func parseARP(packet []byte) (claim, bool) {
	if len(packet) < 28 || [6]byte(packet) != [6]byte{0, 1, 8, 0, 6, 4} {
		return claim{}, false
	}
	ip := netip.AddrFrom4([4]byte(packet[14:]))
	return claim{ip, net.HardwareAddr(packet[8:14])}, !ip.IsUnspecified()
}

// parseAdvertisement returns the claim in a neighbour advertisement, which is given without the
// IPv6 header. One without a MAC address claims nothing new.
func parseAdvertisement(message []byte) (claim, bool) {
	if len(message) < 24 || message[0] != neighbourAdvertisement {
		return claim{}, false
	}
	ip := netip.AddrFrom16([16]byte(message[8:]))
	for options := message[24:]; len(options) >= 8; {
		length := int(options[1]) * 8
		if length == 0 || length > len(options) {
			break
		}
		if options[0] == optionTargetMAC && length == 8 {
			return claim{ip, net.HardwareAddr(options[2:8])}, true
		}
		options = options[length:]
	}
	return claim{}, false
}

// answer is a neighbour's answer to a question for its MAC address.
type answer struct {
	from station    // its MAC address is nil if the answer leaves it out
	to   netip.Addr // the address that has asked
}

// parseARPAnswer returns the answer in an ARP frame without the Ethernet header.
func parseARPAnswer(packet []byte) (answer, bool) {
	c, ok := parseARP(packet)
	if !ok || binary.BigEndian.Uint16(packet[6:]) != arpReply {
		return answer{}, false
	}
	return answer{station(c), netip.AddrFrom4([4]byte(packet[24:]))}, true
}

// parseSolicited returns the answer in a neighbour advertisement without the IPv6 header, which
// has the destination to.
func parseSolicited(message []byte, to netip.Addr) (answer, bool) {
	if len(message) < 24 || message[0] != neighbourAdvertisement || message[4]&flagSolicited == 0 {
		return answer{}, false
	}
	c, _ := parseAdvertisement(message)
	return answer{station{netip.AddrFrom16([16]byte(message[8:])), c.mac}, to}, true
}
