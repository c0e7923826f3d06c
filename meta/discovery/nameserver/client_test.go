package nameserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/miekg/dns"
)

// zoneFile is the one of docs/how-to/manual-setup.md, with some variations.
const zoneFile = `$ORIGIN pcs.test.
$TTL 1H
@  IN SOA ns admin (1 5H 10M 1D 3H)
   IN NS ns
ns IN A 127.0.0.1
s1 IN A 10.30.100.101
s2 IN A 10.30.100.102
s2 IN AAAA fd00::102
_pstorage._tcp.pcs1 IN SRV 1 1 2510 s2
_pstorage._tcp.pcs1 IN SRV 0 1 2510 s1
_pstorage._tcp.pcs2 IN SRV 0 1 3000 s1
_pstorage._tcp.gone IN SRV 0 1 2510 nowhere
_other._tcp.pcs3    IN SRV 0 1 2510 s1
_pstorage._tcp.pcs4.deeper IN SRV 0 1 2510 s1
pstorage_clusters   IN TXT "pcs1,pcs2" "pcs5"
pstorage_clusters   IN TXT "pcs1, pcs6"
`

// zone is a name server on loopback.
type zone struct {
	records  []dns.RR
	transfer bool
	mangle   func(*dns.Msg) // changes answers
	last     atomic.Value   // name that was asked for last
}

func (z *zone) ServeDNS(w dns.ResponseWriter, question *dns.Msg) {
	reply := new(dns.Msg).SetReply(question)
	q := question.Question[0]
	z.last.Store(q.Name)
	if q.Qtype == dns.TypeAXFR {
		reply.Rcode = dns.RcodeRefused
		if z.transfer {
			reply.Rcode = dns.RcodeSuccess
			reply.Answer = append(slices.Clone(z.records), z.records[0])
		}
	} else {
		reply.Rcode = dns.RcodeNameError
		for _, r := range z.records {
			if strings.EqualFold(r.Header().Name, q.Name) {
				reply.Rcode = dns.RcodeSuccess
				if r.Header().Rrtype == q.Qtype {
					reply.Answer = append(reply.Answer, r)
				}
			}
		}
	}
	if z.mangle != nil {
		z.mangle(reply)
	}
	if w.LocalAddr().Network() == "udp" {
		reply.Truncate(dns.MinMsgSize)
	}
	_ = w.WriteMsg(reply)
}

// serve starts a name server for a zone until the test ends, and returns a client for it.
func serve(t *testing.T, z *zone) *Client {
	t.Helper()
	parser := dns.NewZoneParser(strings.NewReader(zoneFile), "", "")
	for r, ok := parser.Next(); ok; r, ok = parser.Next() {
		z.records = append(z.records, r)
	}
	if err := parser.Err(); err != nil {
		t.Fatal(err)
	}
	stream, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	packets, err := net.ListenPacket("udp", stream.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range []*dns.Server{{Listener: stream, Handler: z}, {PacketConn: packets, Handler: z}} {
		started := make(chan struct{})
		s.NotifyStartedFunc = func() { close(started) }
		go func() { _ = s.ActivateAndServe() }()
		<-started
		t.Cleanup(func() { _ = s.Shutdown() })
	}
	_, port, _ := net.SplitHostPort(stream.Addr().String())
	return &Client{servers: []string{stream.Addr().String()}, domains: []string{"pcs.test."}, port: port}
}

func TestMetadataServersAreFoundBySRVRecords(t *testing.T) {
	c := serve(t, &zone{})
	c.domains = []string{"other.test.", "pcs.test."}
	got, err := c.Servers(t.Context(), "pcs1")
	want := []netip.AddrPort{netip.MustParseAddrPort("10.30.100.101:2510"),
		netip.MustParseAddrPort("10.30.100.102:2510"), netip.MustParseAddrPort("[fd00::102]:2510")}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
	for _, absent := range []string{"pcs9", "gone", strings.Repeat("x", 64)} {
		if got, err := c.Servers(t.Context(), absent); !errors.Is(err, ErrAbsent) {
			t.Errorf("%s: %v, %v; want ErrAbsent", absent, got, err)
		}
	}
}

func TestClustersAreFoundByTXTRecordsAndTransfers(t *testing.T) {
	z := &zone{transfer: true}
	c := serve(t, z)
	if got, err := c.Clusters(t.Context()); err != nil || fmt.Sprint(got) != "[pcs1 pcs2 pcs5 pcs6]" {
		t.Errorf("TXT: %v, %v", got, err)
	}
	if got, err := c.Transfer(t.Context()); err != nil || fmt.Sprint(got) != "[gone pcs1 pcs2]" {
		t.Errorf("transfer: %v, %v", got, err)
	}
	z.transfer = false
	if got, err := c.Transfer(t.Context()); err == nil || !strings.Contains(err.Error(), "refused the zone transfer of pcs.test. (REFUSED)") {
		t.Errorf("a transfer that is refused: %v, %v", got, err)
	}
}

// Answers that do not fit into a datagram, and have more records than a client needs.
func TestAnswersAreBounded(t *testing.T) {
	z := &zone{mangle: func(reply *dns.Msg) {
		if len(reply.Answer) == 0 {
			return
		}
		for i := range 500 {
			switch reply.Question[0].Qtype {
			case dns.TypeSRV:
				reply.Answer = append(reply.Answer, reply.Answer[0])
			case dns.TypeTXT:
				reply.Answer = append(reply.Answer, &dns.TXT{Hdr: *reply.Answer[0].Header(), Txt: []string{fmt.Sprintf("more%d", i)}})
			}
		}
	}}
	c := serve(t, z)
	if got, err := c.Servers(t.Context(), "pcs1"); err != nil || len(got) != maxFound {
		t.Errorf("%d servers, %v", len(got), err)
	}
	if got, err := c.Clusters(t.Context()); err != nil || len(got) != maxFound {
		t.Errorf("%d clusters, %v", len(got), err)
	}
}

// systemd-resolved answers SERVFAIL to a name without a domain.
func TestWithoutADomainAFailureIsNoRecord(t *testing.T) {
	z := &zone{mangle: func(reply *dns.Msg) { reply.Rcode, reply.Answer = dns.RcodeServerFailure, nil }}
	c := serve(t, z)
	if got, err := c.Clusters(t.Context()); err == nil || errors.Is(err, ErrAbsent) || !strings.Contains(err.Error(), "SERVFAIL") {
		t.Errorf("in a domain: %v, %v", got, err)
	}
	c.domains = []string{"."}
	if got, err := c.Clusters(t.Context()); !errors.Is(err, ErrAbsent) {
		t.Errorf("without: %v, %v; want ErrAbsent", got, err)
	}
	if last := z.last.Load(); last != "pstorage_clusters." {
		t.Errorf("asked for %s", last)
	}
}

func TestTheNextServerIsAskedWhereOneFails(t *testing.T) {
	c := serve(t, &zone{})
	closed, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	closed.Close()
	c.servers = []string{closed.LocalAddr().String(), c.servers[0]}
	if got, err := c.Servers(t.Context(), "pcs2"); err != nil || fmt.Sprint(got) != "[10.30.100.101:3000]" {
		t.Errorf("%v, %v", got, err)
	}
	if c.servers[0] == closed.LocalAddr().String() {
		t.Error("the next question goes to the one that failed")
	}
}

func TestASilentServerIsNotWaitedForLongerThanTheCallerDoes(t *testing.T) {
	silent, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	c := &Client{servers: []string{silent.LocalAddr().String()}, domains: []string{"."}}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	if got, err := c.Servers(ctx, "pcs1"); err == nil || errors.Is(err, ErrAbsent) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestServersAndDomainsComeFromAFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "resolv.conf")
	if _, err := Read(path); !errors.Is(err, ErrNowhere) {
		t.Errorf("without the file: %v", err)
	}
	text := "search pcs.test ..bad corp.test.\nnameserver 10.0.0.1\nnameserver name\nnameserver fd00::1\nnameserver 10.0.0.3\nnameserver 10.0.0.4\n"
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	c, err := Read(path)
	if err != nil || fmt.Sprint(c.servers) != "[10.0.0.1:53 [fd00::1]:53 10.0.0.3:53]" ||
		fmt.Sprint(c.domains) != "[pcs.test. corp.test.]" || c.where() != "in pcs.test, corp.test" {
		t.Errorf("%+v, %v", c, err)
	}
}

func FuzzAnswers(f *testing.F) {
	seed := new(dns.Msg).SetQuestion("pstorage_clusters.pcs.test.", dns.TypeTXT)
	parser := dns.NewZoneParser(strings.NewReader(zoneFile), "", "")
	for r, ok := parser.Next(); ok; r, ok = parser.Next() {
		seed.Answer = append(seed.Answer, r)
	}
	packed, err := seed.Pack()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(packed)
	f.Fuzz(func(t *testing.T, packet []byte) {
		var reply dns.Msg
		if reply.Unpack(packet) != nil {
			return
		}
		for _, address := range AddressesIn(reply.Answer, "") {
			if !address.IsValid() || address.Is4In6() {
				t.Errorf("address %v", address)
			}
		}
		var names []string
		for _, txt := range of[*dns.TXT](reply.Answer) {
			names = append(names, namesIn(txt.Txt)...)
		}
		for _, name := range unique(append(names, clustersIn(reply.Answer, "pcs.test.")...)) {
			if name == "" {
				t.Error("a cluster without a name")
			}
		}
	})
}
