// Package zeroconf finds metadata servers that announce themselves on the networks of this machine,
// by multicast DNS (RFC 6762) and DNS-SD (RFC 6763), and announces them.
//
// # DESIGN
//
// A metadata server of the cluster pcs1 at 10.30.100.101:2510 has these records:
//
//	_pstorage._tcp.local.                        PTR  10\.30\.100\.101:2510._pstorage._tcp.local.
//	10\.30\.100\.101:2510._pstorage._tcp.local.  SRV  0 0 2510 pstorage-10-30-100-101.local.
//	10\.30\.100\.101:2510._pstorage._tcp.local.  TXT  "cluster=pcs1"
//	pstorage-10-30-100-101.local.                A    10.30.100.101
//
// All names contain the address, which is unique in the network. So no two machines claim one name,
// and no probing is needed.
//
// Questions are sent from any port, and the answers go to that port alone (RFC 6762, 6.7). So a
// client does not need port 5353, which another program may have.
//
// Invariants: an Announcement answers only machines on the network that the address belongs to, and
// sends at most one multicast a second. The number of records from other servers is bounded. Their
// text is returned unchanged, and the caller checks the names.
//
// Goroutines: one per Announcement, ended by Close. No locks.
package zeroconf

import (
	"net/netip"
	"slices"
	"strings"

	"github.com/miekg/dns"
)

const (
	domain      = "local."
	serviceName = "_pstorage._tcp." + domain
	// typesName is the name under which all kinds of services are listed: RFC 6763, 9.
	typesName = "_services._dns-sd._udp." + domain
	// clusterKey is put before the cluster's name in a TXT record.
	clusterKey = "cluster="

	// hostTTL and otherTTL are the values that RFC 6762, 10 recommends, in seconds; legacyTTL is the
	// maximum for clients of plain DNS.
	hostTTL, otherTTL, legacyTTL = 120, 4500, 10
	// flush is the bit of a record's class that marks it as the only one of its name.
	flush = 1 << 15
)

// Server is a metadata server.
type Server struct {
	Cluster string
	Address netip.AddrPort // as given to make-mds
}

func (s Server) instance() string {
	return strings.ReplaceAll(s.Address.String(), ".", `\.`) + "." + serviceName
}

func (s Server) host() string {
	return "pstorage-" + strings.NewReplacer(".", "-", ":", "-").Replace(s.Address.Addr().String()) + "." + domain
}

func header(name string, kind, class uint16, ttl uint32) dns.RR_Header {
	return dns.RR_Header{Name: name, Rrtype: kind, Class: dns.ClassINET | class, Ttl: ttl}
}

// records returns all records of a server.
func (s Server) records() []dns.RR {
	var address dns.RR = &dns.A{Hdr: header(s.host(), dns.TypeA, flush, hostTTL), A: s.Address.Addr().AsSlice()}
	if s.Address.Addr().Is6() {
		address = &dns.AAAA{Hdr: header(s.host(), dns.TypeAAAA, flush, hostTTL), AAAA: s.Address.Addr().AsSlice()}
	}
	return []dns.RR{
		&dns.PTR{Hdr: header(serviceName, dns.TypePTR, 0, otherTTL), Ptr: s.instance()},
		&dns.SRV{Hdr: header(s.instance(), dns.TypeSRV, flush, hostTTL), Port: s.Address.Port(), Target: s.host()},
		&dns.TXT{Hdr: header(s.instance(), dns.TypeTXT, flush, otherTTL), Txt: []string{clusterKey + s.Cluster}},
		address,
	}
}

// answer returns the server's answer to a question, or nil. A question for the service gets all
// other records with the answer.
func (s Server) answer(question *dns.Msg) *dns.Msg {
	if question.Response || question.Opcode != dns.OpcodeQuery {
		return nil
	}
	reply := &dns.Msg{Response: true, Authoritative: true, Compress: true}
	all := append(s.records(), &dns.PTR{Hdr: header(typesName, dns.TypePTR, 0, otherTTL), Ptr: serviceName})
	for _, r := range all {
		if asked(question.Question, r.Header()) && !known(question.Answer, r) {
			reply.Answer = append(reply.Answer, r)
		}
	}
	if len(reply.Answer) == 0 {
		return nil
	}
	if reply.Answer[0] == all[0] {
		for _, r := range all[1:4] {
			if !slices.Contains(reply.Answer, r) {
				reply.Extra = append(reply.Extra, r)
			}
		}
	}
	return reply
}

func asked(questions []dns.Question, r *dns.RR_Header) bool {
	return slices.ContainsFunc(questions, func(q dns.Question) bool {
		return strings.EqualFold(q.Name, r.Name) && (q.Qtype == r.Rrtype || q.Qtype == dns.TypeANY)
	})
}

// known tells whether the client has the record already, and can keep it for a while.
func known(answers []dns.RR, r dns.RR) bool {
	ptr, shared := r.(*dns.PTR)
	return shared && slices.ContainsFunc(answers, func(a dns.RR) bool {
		has, ok := a.(*dns.PTR)
		return ok && strings.EqualFold(has.Hdr.Name, ptr.Hdr.Name) && strings.EqualFold(has.Ptr, ptr.Ptr) && has.Hdr.Ttl >= ptr.Hdr.Ttl/2
	})
}

// once changes an answer for a client that asks from another port than 5353, and expects plain DNS.
func once(reply, question *dns.Msg) *dns.Msg {
	reply.Id, reply.Question = question.Id, question.Question
	for _, r := range append(reply.Answer, reply.Extra...) {
		r.Header().Class &^= flush
		r.Header().Ttl = min(r.Header().Ttl, legacyTTL)
	}
	return reply
}

// goodbye returns the message that makes other machines forget the server.
func (s Server) goodbye() *dns.Msg {
	all := s.records()
	for _, r := range all {
		r.Header().Ttl = 0
	}
	return &dns.Msg{Response: true, Authoritative: true, Answer: all}
}
