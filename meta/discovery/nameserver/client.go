// Package nameserver finds clusters and their metadata servers by DNS records.
//
// # DESIGN
//
// An administrator can set up two kinds of records in a domain that the machines search:
//
//	_pstorage._tcp.pcs1  SRV  0 1 2510 s1         a metadata server of the cluster pcs1
//	pstorage_clusters    TXT  "pcs1,pcs2" "pcs3"  names of clusters
//
// Names of clusters come from TXT records, or from the SRV records of the whole zone, if one of its
// own servers transfers it.
//
// The name servers and the domains are those of a file resolv.conf. Names are looked up in these
// domains only, so that a cluster's name never leaves them. Without any domain, names are looked up
// as they are; some resolvers answer SERVFAIL to that, which counts as absent.
//
// Invariants: whatever servers answer, a call ends with its context, and returns a bounded number
// of records. The package returns names of clusters as the zone has them, and the caller checks
// them. No goroutines stay, no locks: a Client is for one goroutine.
package nameserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strings"
	"time"

	"github.com/miekg/dns"
)

const (
	// questionTimeout is how long one server may take to answer one question.
	questionTimeout = time.Second
	// maxServers and maxDomains bound how many name servers and domains of resolv.conf are used.
	maxServers, maxDomains = 3, 6
	// dnsPort is the port of name servers.
	dnsPort = "53"
)

// Errors that tell what is missing.
var (
	ErrAbsent  = errors.New("not found")
	ErrNowhere = errors.New("no DNS server is configured")
	errAnswer  = errors.New("answers")
)

// Client asks the name servers of this machine.
type Client struct {
	servers []string // HOST:PORT; those that failed are last
	domains []string // in which names are looked up, each with a dot at its end
	port    string   // of the servers of a zone
}

// Read returns a client for the name servers in a file resolv.conf.
func Read(path string) (*Client, error) {
	config, err := dns.ClientConfigFromFile(path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	c := &Client{port: dnsPort}
	if config != nil {
		c.read(config)
	}
	if len(c.servers) == 0 {
		return nil, fmt.Errorf("%s: %w", path, ErrNowhere)
	}
	return c, nil
}

func (c *Client) read(config *dns.ClientConfig) {
	for _, server := range config.Servers {
		if _, err := netip.ParseAddr(server); err == nil && len(c.servers) < maxServers {
			c.servers = append(c.servers, net.JoinHostPort(server, dnsPort))
		}
	}
	search := config.Search
	if len(search) == 0 { // the default is the domain of the machine itself: resolv.conf(5)
		host, _ := os.Hostname()
		if _, domain, found := strings.Cut(host, "."); found {
			search = []string{domain}
		}
	}
	for _, domain := range search {
		if _, valid := dns.IsDomainName(domain); valid && len(c.domains) < maxDomains {
			c.domains = append(c.domains, dns.Fqdn(domain))
		}
	}
	if len(c.domains) == 0 {
		c.domains = []string{"."}
	}
}

// where names the domains, for error messages.
func (c *Client) where() string {
	names := make([]string, len(c.domains))
	for i, domain := range c.domains {
		names[i] = strings.TrimSuffix(domain, ".")
	}
	if names[0] == "" {
		return "(no search domain is configured)"
	}
	return "in " + strings.Join(names, ", ")
}

// within returns a name in a domain.
func within(domain, name string) string {
	if domain == "." {
		return dns.Fqdn(name)
	}
	return name + "." + domain
}

// lookup asks for the records of a kind that a name has in a domain. It is no error if there are
// none.
func (c *Client) lookup(ctx context.Context, domain, name string, kind uint16) (*dns.Msg, error) {
	reply, err := c.ask(ctx, within(domain, name), kind)
	if domain == "." && errors.Is(err, errAnswer) {
		return new(dns.Msg), nil
	}
	return reply, err
}

// ask asks one server after the other, until one has an answer.
func (c *Client) ask(ctx context.Context, name string, kind uint16) (reply *dns.Msg, err error) {
	if _, valid := dns.IsDomainName(name); !valid {
		return nil, fmt.Errorf("%.100q is not a valid DNS name: %w", name, ErrAbsent)
	}
	question := new(dns.Msg).SetQuestion(name, kind)
	for range c.servers {
		server := c.servers[0]
		reply, err = exchange(ctx, question, server)
		if err == nil && (reply.Rcode == dns.RcodeSuccess || reply.Rcode == dns.RcodeNameError) {
			return reply, nil
		}
		if err == nil {
			err = fmt.Errorf("name server %s %w %s", server, errAnswer, dns.RcodeToString[reply.Rcode])
		}
		c.servers = append(c.servers[1:], server)
	}
	return nil, err
}

// exchange asks by UDP, and by TCP if the answer is too long for a datagram.
func exchange(ctx context.Context, question *dns.Msg, server string) (*dns.Msg, error) {
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	reply, _, err := (&dns.Client{}).ExchangeContext(ctx, question, server)
	if err == nil && reply.Truncated {
		reply, _, err = (&dns.Client{Net: "tcp"}).ExchangeContext(ctx, question, server)
	}
	if err != nil {
		return nil, fmt.Errorf("name server %s: %w", server, err)
	}
	return reply, nil
}

// of returns the records of one kind.
func of[R dns.RR](records []dns.RR) (out []R) {
	for _, r := range records {
		if one, ok := r.(R); ok {
			out = append(out, one)
		}
	}
	return out
}
