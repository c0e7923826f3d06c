package ha

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/meta/hapb"
	"pstorage/meta/monitoring/health"
)

func TestFaultsOfTheClientNetworkAreReported(t *testing.T) {
	for want, fault := range map[string]func(link *hapb.Link, isOwner bool){
		"":                  func(*hapb.Link, bool) {},
		"ha-network-silent": func(link *hapb.Link, _ bool) { link.Isolated = link.Networks },
		"ha-no-failover":    func(link *hapb.Link, isOwner bool) { link.Up = isOwner },
		"ha-address-conflict": func(link *hapb.Link, isOwner bool) {
			if !isOwner {
				link.Networks = append(link.Networks, "10.0.0.1/24")
			}
		},
	} {
		inLab(t, func(l *lab) {
			l.resource("r", 1)
			owner, _ := l.served("r", time.Second)
			time.Sleep(time.Second)
			s := l.now()
			s.mu.Lock()
			for id, x := range s.sessions {
				fault(x.links.Links[0], id == owner)
			}
			s.mu.Unlock()
			var codes []string
			l.conditions(func(c health.Condition) { codes = append(codes, c.Code) })
			if !slices.Equal(slices.Compact(codes), strings.Fields(want)) {
				t.Errorf("got %v, want %q", codes, want)
			}
		})
	}
}
