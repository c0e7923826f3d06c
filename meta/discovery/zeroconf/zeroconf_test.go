package zeroconf

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"github.com/miekg/dns"
)

var (
	first  = Server{"pcs1", netip.MustParseAddrPort("10.30.100.101:2510")}
	second = Server{"pcs1", netip.MustParseAddrPort("[fd00::2]:3000")}
	other  = Server{"pcs2", netip.MustParseAddrPort("10.30.100.101:2520")}
)

func pack(t testing.TB, m *dns.Msg) []byte {
	t.Helper()
	packed, err := m.Pack()
	if err != nil {
		t.Fatal(err)
	}
	return packed
}

func unpack(t testing.TB, packet []byte) *dns.Msg {
	t.Helper()
	m := new(dns.Msg)
	if err := m.Unpack(packet); err != nil {
		t.Fatal(err)
	}
	return m
}

func TestWhatServersAnswerTellsWhereTheyAre(t *testing.T) {
	question := new(dns.Msg).SetQuestion("_PStorage._tcp.local.", dns.TypePTR)
	var received answers
	for _, s := range []Server{other, second, first, first} {
		reply := once(s.answer(unpack(t, pack(t, question))), question)
		for _, r := range append(reply.Answer, reply.Extra...) {
			if h := r.Header(); h.Class != dns.ClassINET || h.Ttl > legacyTTL {
				t.Errorf("%v is not for those who ask once", r)
			}
		}
		received.add(pack(t, reply), question.Id)
		received.add(pack(t, Server{"forged", s.Address}.answer(question)), question.Id+1)
	}
	if got, want := received.servers(), []Server{first, second, other}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}

func TestQuestionsAboutOthersAreNotAnswered(t *testing.T) {
	for _, c := range []struct {
		name string
		kind uint16
		want int // records that answer
	}{
		{serviceName, dns.TypePTR, 1}, {serviceName, dns.TypeANY, 1}, {typesName, dns.TypePTR, 1},
		{first.instance(), dns.TypeSRV, 1}, {first.instance(), dns.TypeANY, 2}, {first.host(), dns.TypeA, 1},
		{first.host(), dns.TypeAAAA, 0}, {second.instance(), dns.TypeSRV, 0}, {"_http._tcp.local.", dns.TypePTR, 0},
	} {
		got := 0
		if reply := first.answer(new(dns.Msg).SetQuestion(c.name, c.kind)); reply != nil {
			got = len(reply.Answer)
		}
		if got != c.want {
			t.Errorf("%s %s: %d records, want %d", c.name, dns.TypeToString[c.kind], got, c.want)
		}
	}
	known := new(dns.Msg).SetQuestion(serviceName, dns.TypePTR)
	known.Answer = first.records()[:1]
	if reply := first.answer(known); reply != nil {
		t.Errorf("who knows it is told again: %v", reply)
	}
	if reply := first.answer(first.goodbye()); reply != nil {
		t.Errorf("an answer is answered: %v", reply)
	}
}

func TestLoopbackIsNotAnnounced(t *testing.T) {
	for _, address := range []string{"127.0.0.1:2510", "[::1]:2510", "192.0.2.1:2510"} {
		if a, err := Announce(Server{"pcs1", netip.MustParseAddrPort(address)}); !errors.Is(err, ErrNoNetwork) {
			t.Errorf("%s: %v, %v; want ErrNoNetwork", address, a, err)
		}
	}
}

func TestWhatIsKeptOfAnswersIsBounded(t *testing.T) {
	var received answers
	for i := range 10 {
		reply := &dns.Msg{Response: true}
		for j := range maxRecords / 4 {
			reply.Answer = append(reply.Answer, &dns.PTR{Hdr: header(serviceName, dns.TypePTR, 0, 1), Ptr: fmt.Sprintf("%d-%d.", i, j)})
		}
		received.add(pack(t, reply), 0)
	}
	if len(received.records) != maxRecords {
		t.Errorf("%d records", len(received.records))
	}
}

func FuzzPackets(f *testing.F) {
	question := new(dns.Msg).SetQuestion(serviceName, dns.TypePTR)
	question.Id = 0
	f.Add(pack(f, question))
	f.Add(pack(f, first.answer(question)))
	f.Add(pack(f, second.goodbye()))
	f.Fuzz(func(t *testing.T, packet []byte) {
		var received answers
		received.add(packet, 0)
		for _, s := range received.servers() {
			if s.Cluster == "" || !s.Address.IsValid() || s.Address.Port() == 0 {
				t.Errorf("%+v", s)
			}
		}
		var question dns.Msg
		if question.Unpack(packet) != nil {
			return
		}
		if reply := first.answer(&question); reply != nil {
			pack(t, once(reply, &question))
		}
	})
}
