package address

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/hosts"
)

func TestWatchNeverWaitsForTheRoutingTables(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, results := &Network{routers: newRouters()}, make(chan error)
		n.monitor = newMonitor(n, slog.New(slog.DiscardHandler))
		defer close(results)
		go n.routers.run(t.Context().Done(), func() ([]gateway, error) {
			if err := <-results; err != nil {
				return nil, err
			}
			return []gateway{{ip: router.ip}, {ip: ownAddress.Addr()}}, nil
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
		if all := h.routers.of(Link{}, netip.MustParsePrefix("10.77.0.1/24")); !slices.Contains(all, netip.MustParseAddr("10.77.0.9")) {
			return fmt.Errorf("the routers are %v", all)
		}
		return nil
	})
}

func TestRoutersOutsideTheSubnet(t *testing.T) {
	for _, c := range []struct {
		subnets  []string // the first is asked about
		gateways map[string]int
		want     string
	}{
		{[]string{"fd00::10/64", "fd01::10/64", "fe80::10/64"}, map[string]int{"fe80::1": 1, "fe80::2": 2, "192.0.2.1": 1}, "[fe80::1]"},
		{[]string{"fd00::10/128"}, map[string]int{"fe80::1": 1}, "[fe80::1]"},
		{[]string{"fd00::10/64"}, map[string]int{"fe80::1": 1, "fd00::1": 1}, "[fd00::1]"},
		{[]string{"fd00::10/64", "fd01::10/64"}, map[string]int{"fd01::1": 1}, "[]"},
		{[]string{"192.0.2.10/32", "fd00::10/64"}, map[string]int{"169.254.0.1": 1, "fe80::1": 1}, "[169.254.0.1]"},
		{[]string{"10.0.0.10/24", "192.0.2.10/32"}, map[string]int{"169.254.0.1": 1}, "[]"},
	} {
		r, l := newRouters(), Link{Index: 1}
		for _, s := range c.subnets {
			l.Subnets = append(l.Subnets, netip.MustParsePrefix(s))
		}
		for ip, link := range c.gateways {
			r.all = append(r.all, gateway{netip.MustParseAddr(ip), link})
		}
		if got := fmt.Sprint(r.of(l, l.Subnets[0])); got != c.want {
			t.Errorf("%v with the gateways %v: %s, want %s", c.subnets, c.gateways, got, c.want)
		}
	}
}

func TestEachLinkHasItsOwnLinkLocalRouter(t *testing.T) {
	s := watching()
	s.gateway = netip.MustParseAddr("fe80::1")
	working, dead := netip.MustParsePrefix("fd00:1::10/64"), netip.MustParsePrefix("fd00:2::10/64")
	watch := func() {
		s.watch([]Link{{Index: 1, MAC: testMAC, Up: true, Subnets: []netip.Prefix{working}}, {Index: 2, MAC: testMAC, Up: true, Subnets: []netip.Prefix{dead}}},
			[]netip.Addr{working.Addr(), dead.Addr()})
	}
	watch()
	for range 2 * isolatedAfter {
		s.round()
		s.receive(answer{station{s.gateway, router.mac}, working.Addr()})
	}
	if s.isolated(working) || !s.isolated(dead) {
		t.Errorf("isolated: the working link %v, the dead one %v", s.isolated(working), s.isolated(dead))
	}
	s.gateway = netip.Addr{}
	if watch(); !s.isolated(dead) {
		t.Error("the expiry of the route has ended the isolation")
	}
}

func TestAHostNoticesTheLossOfALinkLocalRouter(t *testing.T) {
	nodes := newNodes(t, 2)
	h, own := nodes[0], netip.MustParsePrefix("fd78::10/64")
	nodes[1].run("ip", "addr", "add", "fe80::1/64", "dev", "eth0", "nodad")
	h.run("ip", "addr", "add", own.String(), "dev", "eth0", "nodad")
	h.run("ip", "route", "add", "2001:db8::/32", "via", "fe80::1", "dev", "eth0")
	eventually.Succeeds(t, limit, func() error {
		h.Watch(h.links(), []netip.Addr{own.Addr()})
		h.monitor.mu.Lock()
		defer h.monitor.mu.Unlock()
		if h.monitor.subnets[own] == nil {
			return errors.New("the subnet is not watched")
		}
		return nil
	})
	h.isAnswered(own)
	h.isAnswered(own) // now the router's MAC address is known
	if err := h.Cut(hosts.Out); err != nil {
		t.Fatal(err)
	}
	eventually.Succeeds(t, limit, func() error {
		if !h.Isolated(own) {
			return fmt.Errorf("%s is not isolated", own)
		}
		return nil
	})
}
