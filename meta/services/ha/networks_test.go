package ha

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/hapb"
	"pstorage/meta/monitoring/health"
)

func TestFaultsOfTheClientNetworkAreReported(t *testing.T) {
	for want, fault := range map[string]func(link *hapb.Link, isOwner bool){
		"":                                func(*hapb.Link, bool) {},
		"ha-network-silent":               func(link *hapb.Link, _ bool) { link.Isolated = link.Networks },
		"ha-no-failover ha-node-isolated": func(link *hapb.Link, isOwner bool) { link.Up = isOwner },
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
			l.conditions(func(c health.Condition) { codes = append(codes, c.Code.String()) })
			if !slices.Equal(slices.Compact(codes), strings.Fields(want)) {
				t.Errorf("got %v, want %q", codes, want)
			}
		})
	}
}

func TestAStandbyThatCouldNotTakeOverIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		fault   func(*hapb.Link)
		drained bool
		want    []health.Severity
	}{
		"no link":    {func(link *hapb.Link) { link.Up = false }, false, []health.Severity{health.Degraded}},
		"no address": {func(link *hapb.Link) { link.Networks = nil }, false, []health.Severity{health.Warning}},
		"drained":    {func(link *hapb.Link) { link.Up = false }, true, nil},
	} {
		inLab(t, func(l *lab) {
			l.resource("r", 1)
			owner, _ := l.served("r", time.Second)
			s, standby := l.now(), after(owner)
			if c.drained {
				if _, err := s.Drain(context.Background(), &hapb.DrainRequest{Node: standby}); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Second)
			s.mu.Lock()
			c.fault(s.sessions[standby].links.Links[0])
			s.mu.Unlock()
			var got []health.Severity
			l.conditions(func(c health.Condition) {
				if got = append(got, c.Severity); c.Code != catalog.HANodeIsolated || c.Object != "node-"+standby {
					t.Errorf("%s: %+v", name, c)
				}
			})
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: got %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestAResourceOnSomeOfItsNetworksIsActiveAndFailsOver(t *testing.T) {
	inLab(t, func(l *lab) {
		parts := []*hapb.Part{{Part: &hapb.Part_Address{Address: "10.0.0.1"}}, {Part: &hapb.Part_Address{Address: "10.0.2.1"}}}
		if _, err := l.now().SetResource(t.Context(), &hapb.SetResourceRequest{Create: true, Resource: &hapb.Resource{Name: "r", Parts: parts}}); err != nil {
			t.Fatal(err)
		}
		first, _ := l.served("r", time.Second)
		time.Sleep(time.Minute)
		if r := l.status("r"); r.Status != hapb.Resource_ACTIVE || r.Generation != 1 || !strings.Contains(r.Reason, "10.0.2.1") {
			t.Errorf("%v", r)
		}
		var codes []string
		l.conditions(func(c health.Condition) { codes = append(codes, c.Code.String()) })
		if got := slices.Compact(codes); !slices.Equal(got, []string{"ha-address-down", "ha-node-isolated"}) {
			t.Errorf("conditions: %v", got)
		}
		l.boxes[first].end()
		l.served("r", 5*time.Second)
	})
}

// A peer whose only clients are its own guests would otherwise find itself isolated too.
func TestAnUnpluggedBridgeIsReportedAndNotProbed(t *testing.T) {
	inLab(t, func(l *lab) {
		l.resource("r", 1)
		owner, _ := l.served("r", time.Second)
		time.Sleep(time.Second)
		s, standby := l.now(), after(owner)
		s.mu.Lock()
		link := s.sessions[standby].links.Links[0]
		link.Unplugged, link.Isolated = true, link.Networks
		peers := s.choosePeers()
		s.mu.Unlock()
		if own, _, _ := strings.Cut(link.Networks[0], "/"); slices.Contains(peers[owner], own) || len(peers[standby]) == 0 {
			t.Errorf("%s is unplugged, and the peers are %v", own, peers)
		}
		var got []health.Condition
		l.conditions(func(c health.Condition) { got = append(got, c) })
		if len(got) != 1 || got[0].Object != "node-"+standby || got[0].Severity != health.Degraded || !strings.Contains(got[0].What, "uplink") {
			t.Errorf("%+v", got)
		}
	})
}
