package packing

import (
	"testing"

	"pstorage/meta/chunks/topology"
)

func TestTheFullestDomainsFailFirst(t *testing.T) {
	for _, c := range []struct {
		hosts        string // one letter for each shard or replica
		needed, want int
	}{
		{"abcdef", 4, 2}, {"aacdef", 4, 1}, {"aabbcc", 4, 1}, {"aaadef", 4, 0}, {"aacde", 4, 0}, {"abc", 4, -1},
		{"abc", 1, 2}, {"aab", 1, 1}, {"aaa", 1, 0}, {"aabc", 1, 2}, {"", 1, -1},
	} {
		var places []topology.Place
		for i, host := range c.hosts {
			places = append(places, topology.Place{Server: uint32(i), Host: string(host)})
		}
		if got := survivable(topology.Host, places, c.needed); got != c.want {
			t.Errorf("%+v: %d", c, got)
		}
	}
}
