package zeroconf

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"golang.org/x/sys/unix"

	"pstorage/meta/discovery/nameserver"
)

const (
	// quiet is how long to wait for further answers before those received can be enough, and before
	// the question is repeated.
	quiet = 200 * time.Millisecond
	// maxLinks bounds the networks that questions are sent to.
	maxLinks = 16
	// maxRecords bounds the records that are kept of the answers.
	maxRecords = 1024
)

// Browse asks for metadata servers on all networks of this machine, until the context ends. If
// enough returns true for the servers found so far, Browse returns as soon as no further answers
// arrive.
func Browse(ctx context.Context, enough func([]Server) bool) ([]Server, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var found [2][]Server
	var errs [2]error
	var asking sync.WaitGroup
	for i, like := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		asking.Go(func() {
			if found[i], errs[i] = browse(ctx, like, enough); enough(found[i]) {
				cancel()
			}
		})
	}
	asking.Wait()
	all := append(found[0], found[1]...)
	if len(all) > 0 || errs[0] == nil || errs[1] == nil {
		return all, nil
	}
	return nil, errors.Join(errs[0], errs[1])
}

// browse does so with addresses of one family.
func browse(ctx context.Context, like netip.Addr, enough func([]Server) bool) ([]Server, error) {
	conn, err := net.ListenUDP(network(like), nil)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	question := new(dns.Msg).SetQuestion(serviceName, dns.TypePTR)
	question.RecursionDesired = false
	packed, err := question.Pack()
	if err != nil {
		return nil, err
	}
	var received answers
	for ctx.Err() == nil && !enough(received.servers()) {
		if !ask(conn, like, packed) {
			return nil, ErrNoNetwork
		}
		received.listen(ctx, conn, question.Id)
	}
	return received.servers(), nil
}

// ask sends a question to every network, and tells whether there is any.
func ask(conn *net.UDPConn, like netip.Addr, packed []byte) (asked bool) {
	links, _ := net.Interfaces() // without networks there is no server to ask
	links = slices.DeleteFunc(links, func(link net.Interface) bool { return !speaks(link) })
	for _, link := range links[:min(len(links), maxLinks)] {
		err := option(conn, func(fd int) error {
			if like.Is4() {
				return unix.SetsockoptIPMreqn(fd, unix.IPPROTO_IP, unix.IP_MULTICAST_IF, &unix.IPMreqn{Ifindex: int32(link.Index)})
			}
			return unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_IF, link.Index)
		})
		if err == nil {
			_, err = conn.WriteToUDPAddrPort(packed, group(like))
		}
		asked = asked || err == nil
	}
	return asked
}

// answers collects the records that were received.
type answers struct{ records []dns.RR }

// listen receives answers until none has arrived for a moment.
func (a *answers) listen(ctx context.Context, conn *net.UDPConn, id uint16) {
	buffer := make([]byte, maxPacket)
	for ctx.Err() == nil {
		until := time.Now().Add(quiet)
		if end, bounded := ctx.Deadline(); bounded && end.Before(until) {
			until = end
		}
		if conn.SetReadDeadline(until) != nil {
			return
		}
		n, _, err := conn.ReadFromUDPAddrPort(buffer)
		if err != nil {
			return
		}
		a.add(buffer[:n], id)
	}
}

// add keeps the records of an answer, if it is for the question with the id.
func (a *answers) add(packet []byte, id uint16) {
	var reply dns.Msg
	if reply.Unpack(packet) != nil || !reply.Response || reply.Id != id {
		return
	}
	for _, r := range append(reply.Answer, reply.Extra...) {
		known := slices.ContainsFunc(a.records, func(k dns.RR) bool { return dns.IsDuplicate(k, r) })
		if !known && len(a.records) < maxRecords {
			a.records = append(a.records, r)
		}
	}
}

// servers builds the list of servers from the records.
func (a *answers) servers() (out []Server) {
	for _, r := range a.records {
		srv, ok := r.(*dns.SRV)
		if !ok || !strings.HasSuffix(strings.ToLower(srv.Hdr.Name), "."+serviceName) {
			continue
		}
		cluster := a.clusterOf(srv.Hdr.Name)
		for _, address := range nameserver.AddressesIn(a.records, srv.Target) {
			if cluster != "" && srv.Port != 0 && !address.IsLinkLocalUnicast() { // a link-local address is useless without its network
				out = append(out, Server{cluster, netip.AddrPortFrom(address, srv.Port)})
			}
		}
	}
	slices.SortFunc(out, func(a, b Server) int {
		return cmp.Or(cmp.Compare(a.Cluster, b.Cluster), a.Address.Compare(b.Address))
	})
	return slices.Compact(out)
}

func (a *answers) clusterOf(instance string) string {
	for _, r := range a.records {
		if txt, ok := r.(*dns.TXT); ok && strings.EqualFold(txt.Hdr.Name, instance) {
			for _, text := range txt.Txt {
				if name, found := strings.CutPrefix(text, clusterKey); found {
					return name
				}
			}
		}
	}
	return ""
}
