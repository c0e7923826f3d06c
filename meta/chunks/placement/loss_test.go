package placement

import (
	"fmt"
	"testing"

	"pstorage/meta/chunks/topology"
)

func TestWorstLoss(t *testing.T) {
	type disk struct{ host, used, free uint64 }
	for name, c := range map[string]struct {
		disks     []disk
		separated string
		replicas  int
		want      string // host, needed and shortfall; empty: free space makes no difference
	}{
		"one host":                  {[]disk{{1, 90, 0}, {1, 90, 0}, {1, 90, 0}, {1, 90, 0}}, topology.Disk, 3, ""},
		"as many hosts as replicas": {[]disk{{1, 90, 0}, {2, 90, 0}, {3, 90, 0}}, topology.Host, 3, ""},
		"one replica":               {[]disk{{1, 90, 0}, {2, 90, 0}}, topology.Host, 1, ""},
		"it just fits":              {[]disk{{1, 75, 25}, {2, 75, 25}, {3, 75, 25}, {4, 75, 25}}, topology.Host, 3, "1 75 0"},
		"it does not fit":           {[]disk{{1, 90, 10}, {2, 90, 10}, {3, 90, 10}, {4, 90, 10}}, topology.Host, 3, "1 90 60"},
		"one empty host takes all":  {[]disk{{1, 90, 0}, {2, 90, 0}, {3, 90, 0}, {4, 0, 90}}, topology.Host, 3, "1 90 0"},
		"the free host has the data": {[]disk{{1, 50, 0}, {2, 50, 0}, {3, 60, 500}, {3, 40, 500}},
			topology.Host, 2, "3 100 100"},
		"replicas may share a host": {[]disk{{1, 50, 50}, {1, 50, 50}, {2, 50, 10}, {2, 50, 10}}, topology.Disk, 2, "1 100 80"},
	} {
		var servers []Usage
		for i, d := range c.disks {
			servers = append(servers, Usage{topology.Place{Server: uint32(i), Host: fmt.Sprint(d.host)}, d.used, d.free})
		}
		got := ""
		if loss, found := WorstLoss(servers, topology.Host, c.separated, c.replicas); found {
			got = fmt.Sprint(loss.Place.Host, " ", loss.Needed, " ", loss.Shortfall)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
