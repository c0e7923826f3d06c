package views

import (
	"slices"
	"strings"

	"pstorage/internal/english"
	"pstorage/meta/metapb"
)

// MDS is the view of a metadata server.
type MDS struct {
	ID      uint64 `json:"id"`
	Leader  bool   `json:"leader"`
	Status  string `json:"status"`
	Address string `json:"address"`
	Client  string `json:"client_address"`
	Version string `json:"version,omitempty"`
	Behind  uint64 `json:"behind"`
	// Nonvoter is set for a server that is joining or a standby, even while it is down.
	Nonvoter bool     `json:"nonvoter,omitempty"`
	Load     *MDSLoad `json:"load,omitempty"`
}

// MDSLoad is the load of a metadata server over the last seconds. Shares are between 0 and 1.
type MDSLoad struct {
	LogTime float64 `json:"log_time"` // share of the time spent writing the log
	Commits float64 `json:"commits"`  // entries written per second
	CPU     float64 `json:"cpu"`
	Memory  uint64  `json:"memory"`
	Uptime  uint64  `json:"uptime_seconds"`
}

// NewMDS converts the metadata servers of a cluster to their views.
func NewMDS(s *metapb.StatusReply) []MDS { return Map(s.GetMds(), newMDS) }

func newMDS(m *metapb.Mds) MDS {
	view := MDS{
		ID: m.GetId(), Leader: m.GetLeader(), Status: strings.ToLower(m.GetState().String()), Address: m.GetAddress(),
		Client: m.GetClientAddress(), Version: m.GetVersion(), Behind: m.GetBehind(), Nonvoter: !m.Votes(),
	}
	if l := m.GetLoad(); l != nil {
		view.Load = &MDSLoad{l.GetLogTime(), l.GetCommits(), l.GetCpu(), l.GetMemory(), l.GetUptimeSeconds()}
	}
	return view
}

// MDSUp counts the metadata servers that are up.
func (s Status) MDSUp() (n int) {
	for _, m := range s.MDS {
		if m.Status == "avail" || m.Status == "standby" {
			n++
		}
	}
	return n
}

// MDSDown reports whether a metadata server does not answer, which reduces how many more may fail.
// One without a vote does not count.
func (s Status) MDSDown() bool {
	return slices.ContainsFunc(s.MDS, func(m MDS) bool { return m.Status == "unavail" && !m.Nonvoter })
}

// Uptime formats a duration in seconds with its two largest units.
func Uptime(seconds uint64) string {
	return english.TwoUnits(seconds)
}
