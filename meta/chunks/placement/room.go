package placement

import (
	"cmp"
	"maps"
	"slices"

	"pstorage/meta/chunks/topology"
	"pstorage/meta/fsm"
)

// Room is how much data fit on the servers, if each byte has the given number of replicas (at least
// 1) in different failure domains.
//
// A domain takes at most one replica of all the data. So, for each k below the number of replicas:
// if the k largest domains take a full replica each, the others must have space for the remaining
// ones. The smallest limit that follows from this is what fits.
func Room(candidates []Candidate, domain string, replicas int) uint64 {
	free := map[string]uint64{}
	rest := uint64(0)
	for i := range candidates {
		c := &candidates[i]
		free[c.Domain(domain)] += c.Free
		rest += c.Free
	}
	sizes := slices.Collect(maps.Values(free))
	slices.SortFunc(sizes, func(a, b uint64) int { return cmp.Compare(b, a) })
	room := rest / uint64(replicas)
	for k := 1; k < replicas; k++ {
		if k > len(sizes) {
			return 0
		}
		rest -= sizes[k-1]
		room = min(room, rest/uint64(replicas-k))
	}
	return room
}

// Replicas is how many replicas a new chunk of a file gets, and in which failure domains: as many
// as the present servers allow, full or not, but no fewer than the policy's minimum.
func Replicas(candidates []Candidate, p fsm.Policy, strict bool) (n int, domain string) {
	if domain = p.Domain; !strict {
		domain = topology.Disk
	}
	return max(1, int(p.Min), min(int(p.Norm), Places(candidates, domain))), domain
}
