package nameserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/miekg/dns"
)

// Transfer returns the names of the clusters that have SRV records, from a transfer of the whole
// zones that the domains are in. It asks the zones' own servers, since resolvers transfer none.
func (c *Client) Transfer(ctx context.Context) (names []string, err error) {
	for _, domain := range c.domains {
		if domain == "." {
			continue
		}
		found, failed := c.transferOf(ctx, domain)
		names, err = append(names, found...), errors.Join(err, failed)
	}
	if len(names) > 0 {
		return unique(names), nil
	}
	if err == nil {
		err = fmt.Errorf("no SRV records %s.* %s: %w", serviceLabels, c.where(), ErrAbsent)
	}
	return nil, err
}

// transferOf transfers the zone of one domain.
func (c *Client) transferOf(ctx context.Context, domain string) ([]string, error) {
	zone, err := c.zoneOf(ctx, domain)
	if err != nil {
		return nil, err
	}
	reply, err := c.ask(ctx, zone, dns.TypeNS)
	if err != nil {
		return nil, err
	}
	err = fmt.Errorf("servers of zone %s: %w", zone, ErrAbsent)
	for _, ns := range of[*dns.NS](reply.Answer) {
		for _, address := range c.addresses(ctx, ns.Ns, reply.Extra) {
			var names []string
			if names, err = transfer(ctx, net.JoinHostPort(address.String(), c.port), zone, domain); err == nil {
				return names, nil
			}
		}
	}
	return nil, err
}

// zoneOf returns the zone that a domain is in.
func (c *Client) zoneOf(ctx context.Context, domain string) (string, error) {
	reply, err := c.ask(ctx, domain, dns.TypeSOA)
	if err != nil {
		return "", err
	}
	for _, soa := range of[*dns.SOA](append(reply.Answer, reply.Ns...)) {
		return soa.Hdr.Name, nil
	}
	return "", fmt.Errorf("zone of %s: %w", domain, ErrAbsent)
}

// transfer reads a zone from one of its servers, and keeps only the names of clusters.
func transfer(ctx context.Context, server, zone, domain string) (names []string, err error) {
	raw, err := (&net.Dialer{Timeout: questionTimeout}).DialContext(ctx, "tcp", server)
	if err != nil {
		return nil, err
	}
	defer raw.Close()
	defer context.AfterFunc(ctx, func() { _ = raw.SetDeadline(time.Unix(1, 0)) })()
	conn := &dns.Conn{Conn: raw}
	question := new(dns.Msg).SetAxfr(zone)
	if err := conn.WriteMsg(question); err != nil {
		return nil, err
	}
	for ends := 0; ends < 2; { // a zone begins and ends with its SOA record
		part, err := conn.ReadMsg()
		if err != nil {
			return nil, fmt.Errorf("transfer of %s from %s: %w", zone, server, err)
		}
		if part.Rcode != dns.RcodeSuccess || part.Id != question.Id || len(part.Answer) == 0 {
			return nil, fmt.Errorf("%s refused the zone transfer of %s (%s)", server, zone, dns.RcodeToString[part.Rcode])
		}
		ends += len(of[*dns.SOA](part.Answer))
		if names = append(names, clustersIn(part.Answer, domain)...); len(names) > maxFound {
			names = unique(names)
		}
	}
	return unique(names), nil
}

// clustersIn returns the clusters that a domain's records name.
func clustersIn(records []dns.RR, domain string) (names []string) {
	for _, srv := range of[*dns.SRV](records) {
		labels := dns.SplitDomainName(srv.Hdr.Name)
		if len(labels) > 3 && strings.EqualFold(labels[0]+"."+labels[1], serviceLabels) && strings.EqualFold(strings.Join(labels[3:], ".")+".", domain) {
			names = append(names, labels[2])
		}
	}
	return names
}
