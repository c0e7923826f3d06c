package agent

import (
	"net/netip"
	"slices"

	"pstorage/meta/hapb"
)

// The leader refuses a heartbeat that exceeds these limits.
const (
	maxLinks    = 256
	maxNetworks = 64 // of one link
)

// withinLimits fits a host's interfaces into a heartbeat. An interface with many addresses becomes
// several entries. If there are too many entries, those without a subnet are left out first,
// because no floating address can be in their networks.
func withinLimits(all *hapb.Links) *hapb.Links {
	var subnets, others []*hapb.Link
	for _, l := range all.GetLinks() {
		for networks := range slices.Chunk(l.GetNetworks(), maxNetworks) {
			entry := &hapb.Link{Name: l.GetName(), Up: l.GetUp(), Unplugged: l.GetUnplugged(), Networks: networks}
			for _, isolated := range l.GetIsolated() {
				if slices.Contains(networks, isolated) {
					entry.Isolated = append(entry.Isolated, isolated)
				}
			}
			if slices.ContainsFunc(networks, isSubnet) {
				subnets = append(subnets, entry)
			} else {
				others = append(others, entry)
			}
		}
	}
	entries := append(subnets, others...)
	return &hapb.Links{Links: entries[:min(len(entries), maxLinks)]}
}

func isSubnet(network string) bool {
	p, err := netip.ParsePrefix(network)
	return err == nil && !p.IsSingleIP()
}
