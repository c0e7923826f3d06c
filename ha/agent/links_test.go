package agent

import (
	"fmt"
	"net/netip"
	"slices"
	"testing"

	"pstorage/meta/hapb"
)

func TestAHostWithManyAddressesStaysWithinTheLimitsOfAHeartbeat(t *testing.T) {
	const front = "192.0.2.1/24"
	for _, count := range []int{0, maxNetworks + 1, maxNetworks*maxLinks + 1} {
		services := &hapb.Link{Name: "kube-ipvs0"}
		for i := range count {
			services.Networks = append(services.Networks, fmt.Sprintf("10.96.%d.%d/32", i/256, i%256))
		}
		eth0 := &hapb.Link{Name: "eth0", Up: true, Networks: []string{front}, Isolated: []string{front}}
		a := &Agent{cfg: Config{Links: func([]netip.Addr) *hapb.Links { return &hapb.Links{Links: []*hapb.Link{services, eth0}} }}}
		links, reported := a.links().GetLinks(), 0
		for _, l := range links {
			if reported += len(l.Networks); len(l.Networks) > maxNetworks {
				t.Errorf("%d addresses: an entry has %d", count, len(l.Networks))
			}
		}
		if want := 1 + min(count, (maxLinks-1)*maxNetworks); len(links) > maxLinks || reported != want {
			t.Errorf("%d addresses: %d are reported in %d entries, want %d", count, reported, len(links), want)
		}
		if !slices.ContainsFunc(links, func(l *hapb.Link) bool { return l.Up && slices.Equal(l.Isolated, []string{front}) }) {
			t.Errorf("%d addresses: the front network is missing", count)
		}
	}
}
