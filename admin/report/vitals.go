package report

import (
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

const (
	// linkEvery is how often the speed of the link is read again.
	linkEvery = 3 * time.Second
	// links is where Linux describes network interfaces.
	links = "/sys/class/net"
)

// vitals answers the leader's probes on one stream.
type vitals struct {
	process *Process
	card    string // the interface by which the stream leaves; empty: not known

	read  time.Time
	mbits uint32
	half  bool
}

func (v *vitals) answer(probe uint64) *metapb.Vitals {
	out := &metapb.Vitals{Probe: probe, ClockUnixUs: v.process.Clock().UnixMicro()}
	if v.card != "" && time.Since(v.read) >= linkEvery {
		v.mbits, v.half = readLink(filepath.Join(links, v.card))
		v.read = time.Now()
	}
	out.Link, out.LinkMbits, out.HalfDuplex = v.card, v.mbits, v.half
	if v.process.Expires != nil {
		if end, has := v.process.Expires(); has {
			out.CertificateExpiresUnix = end.Unix()
		}
	}
	if all := v.process.findings.Load(); all != nil {
		for _, add := range *all {
			add(out)
		}
	}
	return out
}

// readLink returns what an interface has agreed on with its switch; 0: it has no speed, as a
// virtual one.
func readLink(dir string) (mbits uint32, half bool) {
	speed, _ := os.ReadFile(filepath.Join(dir, "speed")) // what cannot be read is no number
	n, err := strconv.ParseUint(strings.TrimSpace(string(speed)), 10, 31)
	if err != nil {
		return 0, false
	}
	duplex, _ := os.ReadFile(filepath.Join(dir, "duplex"))
	return uint32(n), strings.TrimSpace(string(duplex)) == "half"
}

// cardOf returns the name of the interface that has an address; empty: none has.
func cardOf(local net.Addr) string {
	tcp, is := local.(*net.TCPAddr)
	if !is {
		return ""
	}
	cards, _ := net.Interfaces() // without them, none has it
	for _, card := range cards {
		addresses, _ := card.Addrs()
		if slices.ContainsFunc(addresses, func(a net.Addr) bool {
			p, err := netip.ParsePrefix(a.String())
			return err == nil && p.Addr() == tcp.AddrPort().Addr().Unmap()
		}) {
			return card.Name
		}
	}
	return ""
}
