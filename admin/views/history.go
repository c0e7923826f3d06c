package views

import (
	"cmp"
	"time"

	"pstorage/meta/metapb"
)

// History is the cluster's load, space and state over the last day, or a part of it.
type History struct {
	Step     uint32    `json:"step_seconds"`
	Samples  []Sample  `json:"samples"`            // the oldest first; times without a leader have none
	Forecast *Forecast `json:"forecast,omitempty"` // absent: too little is known
}

// Sample sums up one step: the worst of its states, the average of its load, and the space at its
// end.
type Sample struct {
	Start       time.Time    `json:"start"`
	Health      string       `json:"health"`
	Conditions  []string     `json:"conditions"`
	Degraded    uint64       `json:"degraded_chunks"`
	ServersUp   uint32       `json:"cs_up"`
	Servers     uint32       `json:"cs"`
	Slowest     *Slowest     `json:"slowest_cs,omitempty"`
	BusiestDisk float64      `json:"busiest_disk"` // share of the time, between 0 and 1
	IO          IO           `json:"io"`
	Recovery    uint64       `json:"recovery_bytes"` // per second
	Clients     uint64       `json:"clients"`
	Total       uint64       `json:"space_total"`
	Free        uint64       `json:"space_free"`
	Allocatable *Allocatable `json:"allocatable,omitempty"`
}

// Slowest is the chunk server whose requests took the longest on average.
type Slowest struct {
	ID      uint32  `json:"id"`
	Latency float64 `json:"latency_seconds"`
}

// Forecast says how fast the allocatable space is used up.
type Forecast struct {
	PerDay int64     `json:"bytes_per_day"` // negative: space becomes free
	Full   time.Time `json:"full,omitzero"` // absent: not within ten years
	Basis  uint32    `json:"basis_seconds"` // the time over which the rate was measured
}

// NewHistory converts the history to its view.
func NewHistory(h *metapb.GetHistoryReply) *History {
	view := &History{Step: h.GetStepSeconds(), Samples: Map(h.GetSamples(), newSample)}
	if f := h.GetForecast(); f != nil {
		view.Forecast = &Forecast{PerDay: f.GetBytesPerDay(), Basis: f.GetBasisSeconds()}
		if f.GetFullUnix() != 0 {
			view.Forecast.Full = time.Unix(f.GetFullUnix(), 0).UTC()
		}
	}
	return view
}

func newSample(s *metapb.Sample) Sample {
	view := Sample{Start: time.Unix(s.GetStartUnix(), 0).UTC(), Health: healthWord(s.GetHealth()), Conditions: append([]string{}, s.GetConditions()...),
		Degraded: s.GetDegradedChunks(), ServersUp: s.GetServersUp(), Servers: s.GetServers(), BusiestDisk: round(s.GetBusiestDisk()),
		Recovery: s.GetRecoveryBytes(), Clients: s.GetClients(), Total: s.GetSpaceTotal(), Free: s.GetSpaceFree(), IO: *cmp.Or(newIO(s.GetIo()), &IO{})}
	if s.GetSlowestServer() != 0 {
		view.Slowest = &Slowest{s.GetSlowestServer(), float64(s.GetSlowestUs()) / 1e6}
	}
	if s.GetAllocatableTotal() > 0 {
		view.Allocatable = &Allocatable{s.GetAllocatable(), s.GetAllocatableTotal()}
	}
	return view
}
