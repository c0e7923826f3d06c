package packing

import (
	"testing"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/packpb"
)

func TestOnlyUrgentShardsUseTheHeadroom(t *testing.T) {
	for name, c := range map[string]struct {
		repair
		placed bool
	}{
		"no redundancy left": {repair{incomplete: true, needs: []need{lost}}, true},
		"damaged":            {repair{incomplete: true, spare: 1, needs: []need{damaged}}, true},
		"redundancy left":    {repair{incomplete: true, spare: 1, needs: []need{lost}}, false},
		"draining":           {repair{spare: 1, needs: []need{leaving}}, false},
		"rebalancing":        {repair{spare: 1, to: 1}, false},
	} {
		cl := &cluster{sessions: &sessions.Registry{}}
		fleet := balance.Fleet{1: {Place: topology.Place{Server: 1}, Active: true, Free: 100, Headroom: 95}}
		where := cl.pick(fleet, fleet.Candidates(), 1, placement.Want{Domain: topology.Disk}, nil, c.demand(&packpb.Pack{ShardSize: 10}))
		if placed, paused := len(where.servers) > 0, len(cl.sessions.Claims.Paused()) > 0; placed != c.placed || paused == c.placed {
			t.Errorf("%s: placed %v, paused %v", name, placed, paused)
		}
	}
}
