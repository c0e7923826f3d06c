package balance

import (
	"slices"

	"pstorage/meta/fsm"
)

const (
	// slowerBy is the ratio of service times up to which disks count as equal.
	slowerBy = 1.5
	// maxHandicap limits the handicap, so that the slowest disk keeps a quarter of its weight.
	maxHandicap = 0.75
	// Handicaps fade while the other servers of the tier fill from fadeFrom to fadeTo of their
	// capacity. The tier then needs the space more than the speed.
	fadeFrom = 0.60
	fadeTo   = 0.85
)

// RateDisks sets the Handicap of each server by comparing its Service time with those of its tier.
// A server without a service time gets the median handicap.
func (f Fleet) RateDisks() {
	var tiers [fsm.Tiers][]*Server
	for _, s := range f {
		if s.Active && !s.Leaving {
			tiers[tierOf(s)] = append(tiers[tierOf(s)], s)
		}
	}
	for _, servers := range tiers {
		rateTier(servers)
	}
}

func rateTier(servers []*Server) {
	var times []float64
	for _, s := range servers {
		if s.Service > 0 {
			times = append(times, float64(s.Service))
		}
	}
	if len(times) < 2 {
		return
	}
	slices.Sort(times)
	// The lower quartile is the reference, so that slow disks are recognized even in the majority.
	fast, median := times[(len(times)-1)/4], times[(len(times)-1)/2]
	var used, capacity float64
	for _, s := range servers {
		service := median
		if s.Service > 0 {
			service = float64(s.Service)
		}
		if s.Handicap = clamp(1-slowerBy*fast/service, 0, maxHandicap); s.Handicap == 0 {
			used, capacity = used+float64(s.Used), capacity+float64(s.Used+s.Free)
		}
	}
	fade := 0.0
	if capacity > 0 {
		fade = clamp((fadeTo-used/capacity)/(fadeTo-fadeFrom), 0, 1)
	}
	for _, s := range servers {
		s.Handicap *= fade
	}
}

// tolerateHandicaps adjusts the weights of slow servers, which are not yet scaled to shares. Such a
// server is balanced at any usage between its reduced and its full share. Rebalancing therefore
// does not undo what placement did, and a new or growing handicap moves no data.
func (l *Ledger) tolerateHandicaps() {
	var used, weight [fsm.Tiers]float64
	for id, a := range l.accounts {
		if s := l.fleet[id]; s.Handicap == 0 {
			used[tierOf(s)] += a.used
			weight[tierOf(s)] += a.share
		}
	}
	for id, a := range l.accounts {
		if s := l.fleet[id]; s.Handicap > 0 && used[tierOf(s)] > 0 {
			a.share = clamp(a.used*weight[tierOf(s)]/used[tierOf(s)], (1-s.Handicap)*a.share, a.share)
		}
	}
}

func clamp(x, low, high float64) float64 { return min(max(x, low), high) }
