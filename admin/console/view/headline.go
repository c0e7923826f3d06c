package view

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"pstorage/admin/views"
	"pstorage/meta/config"
)

// Headline says how the cluster is.
type Headline struct {
	Tone    string
	Verdict string // what it means for the data and their users
	Reason  string
	Advice  string // empty: nothing has to be done
}

// NewHeadline puts the cluster's health and its first cause into words.
func NewHeadline(s *views.Status, c Clock) Headline {
	h := Headline{Tone: Tone(s.State()), Verdict: verdict(s)}
	if h.Tone == "good" && (len(s.Conditions) > 0 || s.Lost > 0) {
		h.Tone = "warn"
	}
	if len(s.Conditions) == 0 {
		h.Reason = allWell(s)
		return h
	}
	cause := s.Conditions[0]
	if i := slices.IndexFunc(s.Conditions, isAbsence); i >= 0 && !full(s) {
		cause = s.Conditions[i]
	}
	h.Reason, h.Advice = cause.Text(), cause.Advice
	if isAbsence(cause) {
		h.Reason = absence(s, cause, c)
	}
	if isAbsence(cause) && cause.Count == 1 {
		h.Advice = singular.Replace(h.Advice)
	}
	return h
}

// singular fits the advice for chunk servers that are away to a single one.
var singular = strings.NewReplacer("start them", "start it", "their hosts'", "its host's",
	"drop those that are lost for good", "drop it, if it is lost for good,")

func has(s *views.Status, code string) bool {
	return slices.ContainsFunc(s.Conditions, func(c views.Condition) bool { return c.Condition == code })
}

func full(s *views.Status) bool {
	return has(s, "no-room") || slices.ContainsFunc(s.Conditions, func(c views.Condition) bool { return c.Condition == "room-scarce" && c.Severity == "blocked" })
}

func verdict(s *views.Status) string {
	switch {
	case s.Health == "unknown":
		return "The cluster is finding out how it is."
	case s.Health == "failure" && s.Chunks.Offline > 0:
		return "Some data cannot be read now."
	case s.Health == "failure":
		return "The cluster needs your help."
	case s.Health == "blocked" && full(s):
		return "The cluster is full."
	case s.Health == "blocked" && (has(s, "chunks-blocked") || has(s, "requests-wait") || has(s, "placement")):
		return "Writes have to wait."
	case s.Health == "blocked":
		return "Some users have to wait."
	case s.Health == "degraded" && has(s, "metadata-disk-full"):
		return "A metadata server needs disk space."
	case s.Lost > 0:
		return fmt.Sprintf("The cluster works, but %s of 4 KB had to be given up.", Count(s.Lost, "block"))
	case s.Chunks.Degraded > 0:
		return "Your data are safe, with fewer copies than wanted."
	}
	return "Everything is safe."
}

func allWell(s *views.Status) string {
	up := s.Avail()
	servers := fmt.Sprintf("All %s are up", Count(up, "chunk server"))
	switch {
	case up == 0:
		return "There is no chunk server yet: add one under Hosts."
	case up == 1:
		servers = "The only chunk server is up"
	}
	text := servers + ", and no copy is missing."
	if s.Chunks.Total == 0 {
		text = servers + ", and nothing has been written yet."
	}
	if up > 1 && len(HostNames(s.CS)) == 1 {
		text += " They are all on one host, so the data last only as long as that does."
	}
	return text
}

func isAbsence(c views.Condition) bool {
	return len(c.Objects) > 0 && slices.Contains([]string{"host-down", "chunk-server-down", "chunk-server-offline"}, c.Condition)
}

// absence says who is away since when, and what becomes of their data.
func absence(s *views.Status, cause views.Condition, c Clock) string {
	who, whose := Count(cause.Count, cause.Kind)+" have", "their"
	if cause.Count == 1 {
		who, whose = Capital(cause.Kind)+" "+cause.Objects[0]+onHost(s, cause)+" has", "its"
	}
	text := fmt.Sprintf("%s been away since %s", who, c.Unix(cause.Since))
	begins := time.Unix(cause.Since, 0).Add(config.Parse(s.Config).OfflineAfter).Sub(c.Now)
	switch r := s.Recovery; {
	case s.Chunks.Degraded == 0 || s.Chunks.Offline > 0 || r.Stopped:
		return text + "."
	case r.Rebuilding > 0 && r.ETA > 0:
		return fmt.Sprintf("%s; %s data are being copied to others, which takes about %s more.", text, whose, Span(time.Duration(r.ETA)*time.Second))
	case r.Rebuilding > 0:
		return fmt.Sprintf("%s; %s data are being copied to others.", text, whose)
	case has(s, "placement"):
		return fmt.Sprintf("%s, and there is no other place for %s copies.", text, whose)
	case begins > 0:
		return fmt.Sprintf("%s; copying %s data to others begins in %s.", text, whose, Span(begins))
	}
	return text + "."
}

func onHost(s *views.Status, cause views.Condition) string {
	for _, server := range s.CS {
		if cause.Kind == "chunk server" && strconv.FormatUint(uint64(server.ID), 10) == cause.Objects[0] {
			return " on host " + HostNames(s.CS)[server.Host]
		}
	}
	return ""
}

// Forecast says when the cluster will be full.
func Forecast(h *views.History, c Clock) string {
	if h == nil || h.Forecast == nil {
		return "A forecast of when it is full comes after an hour of steady work."
	}
	switch f := h.Forecast; {
	case f.PerDay < 0:
		return fmt.Sprintf("Not filling up: %s a day become free.", Bytes(uint64(-f.PerDay)))
	case f.Full.IsZero():
		return fmt.Sprintf("Not full within ten years, at %s a day.", Bytes(uint64(f.PerDay)))
	default:
		return fmt.Sprintf("Full in %s, on %s, at %s a day.", Span(f.Full.Sub(c.Now)), f.Full.In(c.Now.Location()).Format("2 January 2006"), Bytes(uint64(f.PerDay)))
	}
}
