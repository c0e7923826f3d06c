package view

import (
	"fmt"
	"slices"
	"time"

	"pstorage/admin/views"
	"pstorage/internal/catalog"
	"pstorage/internal/english"
)

// Headline summarizes the cluster's health.
type Headline struct {
	Tone    string
	Verdict string         // the effect on data and clients
	Reason  string         // empty if there is a Problem
	Problem *views.Problem // the most severe one, as the leader describes it
	Others  []views.Problem
}

// NewHeadline returns the summary of a status.
func NewHeadline(s *views.Status) Headline {
	h := Headline{Tone: Tone(s.State()), Verdict: verdict(s)}
	if h.Tone == "good" && len(s.Conditions) > 0 {
		h.Tone = "warn"
	}
	if problems := s.Problems(); len(problems) > 0 {
		h.Problem, h.Others = &problems[0], problems[1:]
	} else if s.Health == "healthy" {
		h.Reason = allWell(s)
	}
	return h
}

// SpaceWarning returns the tone of the available space, and a caveat if the figure assumes fewer
// replicas than configured. Both are empty if the space is fine.
func SpaceWarning(s *views.Status) (tone, caveat string) {
	if r := s.Replication; r != nil && r.Max > 0 && r.Max < r.Limit {
		tone, caveat = "warn", fmt.Sprintf("New data cannot be written, because only %d of at least %d replicas can be placed.", r.Max, r.Limit)
	} else if r != nil && r.Max > 0 && r.Max < r.Norm {
		tone, caveat = "warn", fmt.Sprintf("New data gets only %d of %d replicas.", r.Max, r.Norm)
	}
	if has(s, catalog.SpaceRunningOut) || has(s, catalog.RebuildNoSpace) {
		tone = "warn"
	}
	if i := slices.IndexFunc(s.Conditions, func(c views.Condition) bool { return c.Is(catalog.RoomScarce) }); i >= 0 {
		tone = Tone(s.Conditions[i].Severity)
	}
	return tone, caveat
}

func has(s *views.Status, code catalog.Code) bool {
	return slices.ContainsFunc(s.Conditions, func(c views.Condition) bool { return c.Is(code) })
}

func full(s *views.Status) bool {
	return has(s, catalog.NoRoom) ||
		slices.ContainsFunc(s.Conditions, func(c views.Condition) bool { return c.Is(catalog.RoomScarce) && c.Severity == "blocked" })
}

func verdict(s *views.Status) string {
	switch {
	case has(s, catalog.BlocksLost):
		return "Data has been lost."
	case s.Health == "unknown":
		return "Cluster health is being determined."
	case s.Health == "failure" && s.Chunks.Offline > 0:
		return "Some data is unavailable."
	case s.Health == "failure":
		return "The cluster requires intervention."
	case s.Health == "blocked" && full(s):
		return "The cluster is full."
	case s.Health == "blocked" && (has(s, catalog.ChunksBlocked) || has(s, catalog.RequestsWait) || has(s, catalog.Placement)):
		return "Writes are blocked."
	case s.Health == "blocked":
		return "Some clients are blocked."
	case has(s, catalog.RecoveryUnaccepted):
		return "The recovered metadata has not been accepted."
	case s.Health == "degraded" && has(s, catalog.MetadataDiskFull):
		return "A metadata server is low on disk space."
	case s.Chunks.Degraded > 0:
		return "Data is available with reduced redundancy."
	case s.Health == "degraded":
		return "The cluster is degraded."
	case len(s.Conditions) > 0:
		return "The cluster is healthy, with warnings."
	}
	return "The cluster is healthy."
}

func allWell(s *views.Status) string {
	up := s.Avail()
	servers := fmt.Sprintf("All %s are up", Count(up, "chunk server"))
	switch {
	case up == 0:
		return "The cluster has no chunk servers. Add a disk on the Disks page."
	case up == 1:
		servers = "The only chunk server is up"
	}
	text := servers + ", and all data is fully replicated."
	if s.Chunks.Total == 0 {
		text = servers + ", and no data has been written yet."
	}
	if s.Lost > 0 {
		text += fmt.Sprintf(" The loss of %s of 4 KiB was acknowledged.", Count(s.Lost, "block"))
	}
	if up > 1 && len(views.HostNames(s.CS)) == 1 {
		text += " All chunk servers are on one host, so the data would not survive the loss of that host."
	}
	return text
}

// Outlook says when the cluster will be full: by the sustained growth, as the warning does, or else
// by the average of the last day.
func Outlook(s *views.Status, h *views.History, c Clock) string {
	if g := s.Growth; g != nil && g.FullIn > 0 {
		h = &views.History{Forecast: &views.Forecast{PerDay: g.PerDay, Full: c.Now.Add(time.Duration(g.FullIn) * time.Second)}}
	}
	return Forecast(h, c)
}

// Forecast says when the cluster will be full.
func Forecast(h *views.History, c Clock) string {
	if h == nil || h.Forecast == nil {
		return "A forecast needs an hour of activity."
	}
	switch f := h.Forecast; {
	case f.PerDay < 0:
		return fmt.Sprintf("Usage is decreasing by %s per day.", Bytes(uint64(-f.PerDay)))
	case f.Full.IsZero():
		return fmt.Sprintf("At %s per day, the free space will last more than ten years.", Bytes(uint64(f.PerDay)))
	default:
		return fmt.Sprintf("At %s per day, the cluster will be full in %s (%s).",
			Bytes(uint64(f.PerDay)), english.LongDuration(f.Full.Sub(c.Now)), f.Full.In(c.Now.Location()).Format("January 2, 2006"))
	}
}
