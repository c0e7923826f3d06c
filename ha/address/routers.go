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

// routers caches the host's gateways. Large routing tables take seconds to read, which must not
// delay the heartbeats that renew the host's lease.
type routers struct {
	wanted chan struct{} // holds one: the cache was used since the last read began

	mu  sync.Mutex
	all []netip.Addr
}

func newRouters() *routers { return &routers{wanted: make(chan struct{}, 1)} }

// in returns the known gateways in the subnet of one of the host's addresses. It does not wait.
func (r *routers) in(own netip.Prefix) []netip.Addr {
	retry.Wake(r.wanted)
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(r.all), func(ip netip.Addr) bool { return !own.Contains(ip) || ip == own.Addr() })
}

// run refreshes the cache while it is in use, until done is closed. A failed read changes nothing.
func (r *routers) run(done <-chan struct{}, read func() ([]netip.Addr, error)) {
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
func (n *Network) readGateways() ([]netip.Addr, error) {
	found := map[netip.Addr]bool{}
	err := n.routes.RouteListFilteredIter(netlink.FAMILY_ALL, &netlink.Route{}, netlink.RT_FILTER_TABLE, func(r netlink.Route) bool {
		for _, hop := range append(r.MultiPath, &netlink.NexthopInfo{Gw: r.Gw}) {
			if ip, ok := netip.AddrFromSlice(hop.Gw); ok {
				found[ip.Unmap()] = true
			}
		}
		return true
	})
	if errors.Is(err, netlink.ErrDumpInterrupted) { // large tables may change during every read
		err = nil
	}
	return slices.Collect(maps.Keys(found)), err
}
