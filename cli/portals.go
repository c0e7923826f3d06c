package cli

import (
	"context"
	"net"
	"strings"

	"pstorage/meta/networks"
	"pstorage/meta/targetpb"
)

// newPortals returns the portals of a new target. Without addresses, it gets this host's own one in
// each front network.
func (a *app) newPortals(ctx context.Context, given []string) ([]*targetpb.Portal, error) {
	if len(given) > 0 {
		return a.portals(ctx, given)
	}
	here, err := a.networks(ctx)
	if err != nil {
		return nil, err
	}
	if len(here.Front) == 0 {
		return nil, usagef("a target needs an address: -a IP (or set the cluster's front network: set-config net.front=CIDR)")
	}
	return here.portals([]string{networks.All})
}

// portals returns a target's portals.
func (a *app) portals(ctx context.Context, given []string) ([]*targetpb.Portal, error) {
	if len(given) == 0 {
		return nil, nil
	}
	here, err := a.networks(ctx)
	if err != nil {
		return nil, err
	}
	return here.portals(given)
}

// portals parses IP[:PORT][,GROUP], where the name of a front network may be in the place of IP.
func (n hostNetworks) portals(given []string) (portals []*targetpb.Portal, err error) {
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
