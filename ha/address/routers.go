package address

import (
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/vishvananda/netlink"

	"pstorage/internal/retry"
)

// routerInterval is the least time between two reads of the routing tables.
const routerInterval = 10 * time.Second

// gateway is the next hop of a route.
type gateway struct {
	ip   netip.Addr
	link int // the index of its interface
}

// routers caches the host's gateways. Large routing tables take seconds to read, which must not
// delay the heartbeats that renew the host's lease.
type routers struct {
	wanted chan struct{} // holds one: the cache was used since the last read began

	mu  sync.Mutex
	all []gateway
}

func newRouters() *routers { return &routers{wanted: make(chan struct{}, 1)} }

// of returns the known gateways of one of the host's addresses: those in its subnet, or else those
// that it reaches directly on its interface. It does not wait.
func (r *routers) of(l Link, own netip.Prefix) []netip.Addr {
	retry.Wake(r.wanted)
	r.mu.Lock()
	defer r.mu.Unlock()
	var inside, outside []netip.Addr
	for _, g := range r.all {
		switch {
		case l.Owns(g.ip):
		case own.Contains(g.ip):
			inside = append(inside, g.ip)
		case g.link == l.Index && answersOutside(l, own, g.ip):
			outside = append(outside, g.ip)
		}
	}
	if len(inside) == 0 {
		inside = outside
	}
	slices.SortFunc(inside, netip.Addr.Compare)
	return slices.Compact(inside)
}

// answersOutside reports whether a router on an interface answers an address of another subnet. A
// link-local IPv6 router serves all of them. An "onlink" router may ignore sources that it has no
// route to, so it counts only if the kernel has no other address to ask it from.
func answersOutside(l Link, own netip.Prefix, router netip.Addr) bool {
	if router.Is4() != own.Addr().Is4() {
		return false
	}
	if router.Is6() && router.IsLinkLocalUnicast() {
		return true
	}
	return !slices.ContainsFunc(l.Subnets, func(s netip.Prefix) bool {
		return s != own && s.Addr().Is4() == router.Is4() && !s.Addr().IsLinkLocalUnicast()
	})
}

// run refreshes the cache while it is in use, until done is closed. A failed read changes nothing.
func (r *routers) run(done <-chan struct{}, read func() ([]gateway, error)) {
	for more := true; more; more = retry.Wait(done, routerInterval) {
		select {
		case <-done:
			return
		case <-r.wanted:
		}
		if all, err := read(); err == nil {
			r.mu.Lock()
			r.all = all
			r.mu.Unlock()
		}
	}
}

// readGateways returns the gateways of all routing tables.
func (n *Network) readGateways() ([]gateway, error) {
	found := map[gateway]bool{}
	err := n.routes.RouteListFilteredIter(netlink.FAMILY_ALL, &netlink.Route{}, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
		for _, hop := range append(r.MultiPath, &netlink.NexthopInfo{Gw: r.Gw, LinkIndex: r.LinkIndex}) {
			if ip, ok := netip.AddrFromSlice(hop.Gw); ok {
				found[gateway{ip.Unmap(), hop.LinkIndex}] = true
			}
		}
		return true
	})
	if errors.Is(err, netlink.ErrDumpInterrupted) { // large tables may change during every read
		err = nil
	}
	return slices.Collect(maps.Keys(found)), err
}
