package address

import (
	"bytes"
	"encoding/hex"
	"flag"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the golden files")

var (
	testMAC = net.HardwareAddr{0x02, 0, 0, 0, 0, 0x0A}
	ip4     = netip.MustParseAddr("192.0.2.10")
	ip6     = netip.MustParseAddr("2001:db8::10")
)

// TestFramesAreAsTheStandardsHaveThem compares every byte that is sent. The files were checked
// against RFC 826, RFC 4861 and RFC 9293, and the checksums by the kernel, which drops wrong ones.
func TestFramesAreAsTheStandardsHaveThem(t *testing.T) {
	connection := func(text string) Connection {
		c, err := ParseConnection(text)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	for name, frames := range map[string][][]byte{
		"announcement4": announcement(ip4, testMAC),
		"announcement6": announcement(ip6, testMAC),
		"tickle4":       {tickle(connection("192.0.2.10:3260 192.0.2.77:40000"))},
		"tickle6":       {tickle(connection("[2001:db8::10]:3260 [2001:db8::77]:40000"))},
	} {
		var text strings.Builder
		for _, frame := range frames {
			text.WriteString(hex.Dump(frame) + "\n")
		}
		file := filepath.Join("testdata", name+".golden")
		if *update {
			if err := os.WriteFile(file, []byte(text.String()), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if text.String() != string(want) {
			t.Errorf("%s:\n%swant\n%s", name, text.String(), want)
		}
	}
}

func TestClaimsOfOthersAreUnderstood(t *testing.T) {
	for _, frame := range announcement(ip4, testMAC) {
		if c, ok := parseARP(frame[ethernetHeader:]); !ok || c.ip != ip4 || !bytes.Equal(c.mac, testMAC) {
			t.Errorf("ARP: %v, %v", c, ok)
		}
	}
	message := announcement(ip6, testMAC)[0][ethernetHeader+ipv6Header:]
	if c, ok := parseAdvertisement(message); !ok || c.ip != ip6 || !bytes.Equal(c.mac, testMAC) {
		t.Errorf("neighbour advertisement: %v, %v", c, ok)
	}
	probe := gratuitousARP(netip.IPv4Unspecified(), testMAC, arpRequest)
	if c, ok := parseARP(probe[ethernetHeader:]); ok {
		t.Errorf("a host that asks whether an address is free claims %v", c)
	}
}

func FuzzClaims(f *testing.F) {
	f.Add(announcement(ip4, testMAC)[0][ethernetHeader:])
	f.Add(announcement(ip6, testMAC)[0][ethernetHeader+ipv6Header:])
	f.Fuzz(func(t *testing.T, packet []byte) {
		for _, parse := range []func([]byte) (claim, bool){parseARP, parseAdvertisement} {
			if c, ok := parse(packet); ok && (!c.ip.IsValid() || len(c.mac) != 6) {
				t.Errorf("%x: half a claim: %v", packet, c)
			}
		}
		solicited := func(message []byte) (answer, bool) { return parseSolicited(message, allNodes) }
		for _, parse := range []func([]byte) (answer, bool){parseARPAnswer, solicited} {
			if a, ok := parse(packet); ok && (!a.from.ip.IsValid() || a.from.mac != nil && len(a.from.mac) != 6) {
				t.Errorf("%x: half an answer: %v", packet, a)
			}
		}
	})
}

func TestPlacesAndConnectionsAreWrittenAsTheyAreRead(t *testing.T) {
	for _, text := range []string{"192.0.2.10", "192.0.2.10/24", "192.0.2.10%eth0", "192.0.2.10/24%bond0.5", "2001:db8::10", "2001:db8::10/64%br0"} {
		if p, err := ParsePlace(text); err != nil || p.String() != text {
			t.Errorf("place %s: %s, %v", text, p, err)
		}
	}
	for _, text := range []string{"", "host", "192.0.2.10/33", "192.0.2.10%", "0.0.0.0", "::", "224.0.0.1", "::ffff:192.0.2.10", "192.0.2.10:3260"} {
		if p, err := ParsePlace(text); err == nil {
			t.Errorf("place %q is taken for %s", text, p)
		}
	}
	for _, text := range []string{"192.0.2.10:3260 192.0.2.77:40000", "[2001:db8::10]:3260 [2001:db8::77]:40000"} {
		if c, err := ParseConnection(text); err != nil || c.String() != text {
			t.Errorf("connection %s: %s, %v", text, c, err)
		}
	}
	for _, text := range []string{"", "192.0.2.10:3260", "192.0.2.10:3260 [2001:db8::77]:40000", "192.0.2.10 192.0.2.77"} {
		if c, err := ParseConnection(text); err == nil {
			t.Errorf("connection %q is taken for %s", text, c)
		}
	}
}
