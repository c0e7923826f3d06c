package admin

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"pstorage/meta/networks"
	"pstorage/meta/targetpb"
)

// parsePortal parses IP[:PORT][,GROUP].
func parsePortal(text string) (*targetpb.Portal, error) {
	address, group, grouped := strings.Cut(text, ",")
	p := &targetpb.Portal{}
	if grouped {
		n, err := strconv.ParseUint(group, 10, 16)
		if err != nil || n == 0 {
			return nil, Errorf(Invalid, "invalid portal %s: the group must be a number from 1 to 65535", text)
		}
		p.Group = uint32(n)
	}
	host, port, err := net.SplitHostPort(address)
	if err != nil {
		host, port = address, ""
		if in, ok := strings.CutPrefix(address, "["); ok && strings.HasSuffix(in, "]") {
			host = strings.TrimSuffix(in, "]")
		}
	} else if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return nil, Errorf(Invalid, "invalid portal %s: the port must be a number from 1 to 65535", text)
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return nil, Errorf(Invalid, "invalid portal %s: use an IP address, with :PORT unless it is 3260 (for IPv6, [ADDRESS]:PORT)", text)
	}
	if p.Address = ip.String(); port != "" {
		p.Address = net.JoinHostPort(p.Address, port)
	}
	return p, nil
}

// portals returns a target's portals. The default is this host's address in each front network.
func (c *Client) portals(ctx context.Context, given []string) ([]*targetpb.Portal, error) {
	here, err := c.Networks(ctx, 0)
	switch {
	case err != nil:
		return nil, err
	case slices.ContainsFunc(given, func(text string) bool { return strings.Contains(text, "@") }):
		return here.hostPortals(given)
	case len(given) > 0:
		return here.portals(given)
	case len(here.Front) == 0:
		return nil, Errorf(Invalid, "a target requires an address (-a IP) unless the cluster has a front network (net.front)")
	}
	return here.portals([]string{networks.All})
}

// portals parses IP[:PORT][,GROUP], where the name of a front network may be in the place of IP.
func (n Networks) portals(given []string) (portals []*targetpb.Portal, err error) {
	for _, text := range given {
		address, group, grouped := strings.Cut(text, ",")
		addresses, port, err := n.named(address)
		if err != nil {
			return nil, err
		}
		if len(addresses) == 0 {
			addresses, port = []string{address}, ""
		}
		for _, at := range addresses {
			if port != "" {
				at = net.JoinHostPort(at, port)
			}
			if grouped {
				at += "," + group
			}
			p, err := parsePortal(at)
			if err == nil {
				err = n.checkFront(p.Address)
			}
			if err != nil {
				return nil, err
			}
			portals = append(portals, p)
		}
	}
	return portals, nil
}

// hostPortals parses IP[:PORT][,GROUP]@HOST. The group may also follow the host.
func (n Networks) hostPortals(given []string) (portals []*targetpb.Portal, err error) {
	for _, text := range given {
		address, host, _ := strings.Cut(text, "@")
		if i := strings.Index(host, ","); i >= 0 {
			address, host = address+host[i:], host[:i]
		}
		if host == "" {
			return nil, Errorf(Invalid, "invalid portal %s: either all portals or none must name a host, as IP@HOST", text)
		}
		p, err := parsePortal(address)
		if err == nil {
			err = n.checkFront(p.Address)
		}
		if err != nil {
			return nil, err
		}
		p.Host, portals = host, append(portals, p)
	}
	return portals, nil
}
