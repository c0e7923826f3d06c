package views

import "pstorage/meta/metapb"

// Growth is the sustained rate at which the allocatable space is used up. Unlike Forecast, it
// ignores short bursts.
type Growth struct {
	PerDay int64  `json:"bytes_per_day"`             // negative: space becomes free
	FullIn uint64 `json:"full_in_seconds,omitempty"` // absent: not within ten years, or full already
	Basis  uint32 `json:"basis_seconds"`             // the time over which the rate was measured
}

func newGrowth(g *metapb.Growth) *Growth {
	if g == nil {
		return nil
	}
	return &Growth{g.GetBytesPerDay(), g.GetFullInSeconds(), g.GetBasisSeconds()}
}

// RebuildSpace describes the failure domain whose loss would be the hardest to rebuild.
type RebuildSpace struct {
	Domain    string `json:"failure_domain"` // its kind, such as host
	Name      string `json:"name"`
	Needed    uint64 `json:"needed"`    // bytes of its replicas
	Shortfall uint64 `json:"shortfall"` // bytes of these that would not fit elsewhere
}

func newRebuildSpace(r *metapb.RebuildSpace) *RebuildSpace {
	if r == nil {
		return nil
	}
	return &RebuildSpace{r.GetDomain(), r.GetName(), r.GetNeeded(), r.GetShortfall()}
}
