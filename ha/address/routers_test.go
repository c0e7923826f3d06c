package address

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/itest/harness/eventually"
)

func TestWatchNeverWaitsForTheRoutingTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, results := &Network{monitor: watching().monitor, routers: newRouters()}, make(chan error)
		defer close(results)
		go n.routers.run(t.Context().Done(), func() ([]netip.Addr, error) {
			if err := <-results; err != nil {
				return nil, err
			}
			return []netip.Addr{router.ip, ownAddress.Addr()}, nil
		})
		watch := func() {
			n.Watch([]Link{{MAC: testMAC, Up: true, Subnets: []netip.Prefix{ownAddress}}}, []netip.Addr{ownAddress.Addr()})
		}
		watch()
		for _, err := range []error{nil, errors.New("timeout")} {
			results <- err
			time.Sleep(routerInterval)
			watch()
			if s := n.monitor.subnets[ownAddress]; s == nil || !slices.Equal(s.peers, []netip.Addr{router.ip}) {
				t.Errorf("after a read that returns %v: %+v", err, s)
			}
		}
	})
}

func TestRoutersAreFoundInAllTables(t *testing.T) {
	h := newNodes(t, 1)[0]
	h.run("ip", "route", "add", "192.0.2.0/24", "table", "7", "nexthop", "via", "10.77.0.8", "nexthop", "via", "10.77.0.9")
	eventually.Succeeds(t, limit, func() error {
		if all := h.routers.in(netip.MustParsePrefix("10.77.0.1/24")); !slices.Contains(all, netip.MustParseAddr("10.77.0.9")) {
			return fmt.Errorf("the routers are %v", all)
		}
		return nil
	})
}
