package print

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/catalog"
	"pstorage/internal/english"
)

// summary collects the lines before the tables.
type summary struct {
	lines []Line
	all   bool // also those that matter only when an administrator asks for them
}

func (l *summary) add(level Level, format string, args ...any) {
	for text := range strings.Lines(fmt.Sprintf(format, args...)) {
		l.lines = append(l.lines, Line{strings.TrimSuffix(text, "\n"), level})
	}
}

// more adds lines that are no news.
func (l *summary) more(write func(io.Writer)) {
	if l.all {
		var text strings.Builder
		write(&text)
		l.add(Plain, "%s", text.String())
	}
}

// Summary returns the lines before the tables: the health with each problem and what to do about
// it, and then the cluster's figures. all includes the lines that are rarely of interest.
func Summary(s views.Status, all bool) (health, figures []Line) {
	l := &summary{all: all}
	for _, m := range s.MDS {
		if m.Leader {
			l.more(func(w io.Writer) { fmt.Fprintf(w, "connected to MDS#%d", m.ID) })
		}
	}
	l.add(levelOf(s.State()), "Cluster '%s': %s", s.Cluster, s.State())
	for _, p := range s.Problems() {
		l.lines = append(l.lines, problemLines(p)...)
	}
	health, l.lines = l.lines, nil
	summarizeSpace(s, l)
	summarizeServers(s, l)
	summarizeData(s, l)
	return health, l.lines
}

// levelOf returns that of a severity or of a health.
func levelOf(severity string) Level {
	switch severity {
	case "healthy":
		return Good
	case "blocked", "failure":
		return Bad
	}
	return Warn
}

func summarizeSpace(s views.Status, l *summary) {
	ample, allocatable := s.Space.Free > s.Space.Total/scarceShare, ""
	if a := s.Allocatable; a != nil {
		ample = ample && a.Free > a.Total/scarceShare && !s.Underreplicated()
		allocatable = fmt.Sprintf("allocatable %s of %s, ", size.Format(a.Free), size.Format(a.Total))
	}
	l.add(markLevel(ample), "Space: %s %sfree %s of %s", mark(ample), allocatable, size.Format(s.Space.Free), size.Format(s.Space.Total))
	if s.Packing != nil {
		l.add(Plain, "Packed: %s", s.Packing)
	}
	if t := s.Trash; t != nil {
		l.add(Plain, "Trash: %d %s, %s allocated", t.Entries, english.Agree(t.Entries, "{entry|entries}"), size.Format(t.Allocated))
	}
	if g := s.Growth; g != nil && g.FullIn > 0 {
		l.add(Plain, "Growth: %s per day, full in about %s", size.Format(uint64(g.PerDay)), english.LongDuration(time.Duration(g.FullIn)*time.Second))
	}
	if r := s.RebuildSpace; r != nil && r.Shortfall > 0 {
		l.add(Warn, "Rebuild: %s of the %s on %s %s would not fit elsewhere", size.Format(r.Shortfall), size.Format(r.Needed), r.Domain, r.Name)
	}
	if s.IO != nil {
		l.add(Plain, "IO: %s", ioText(s.IO))
	}
	if s.Verifying {
		l.add(Bad, "%s", verification(s))
	}
	if s.Waiting.Requests > 0 {
		l.add(Bad, "Full: %s to %s waiting for free space", english.Count(s.Waiting.Requests, "request"), english.Count(s.Waiting.Volumes, "volume"))
	}
}

func summarizeServers(s views.Status, l *summary) {
	uptime := ""
	if s.Led > 0 {
		uptime = ", epoch uptime: " + views.Uptime(s.Led)
	}
	l.add(markLevel(!s.MDSDown()), "MDS nodes: %d of %d%s", s.MDSUp(), len(s.MDS), uptime)
	failing := ""
	if n := s.Count("failing"); n > 0 {
		failing = fmt.Sprintf(", %d failing", n)
	}
	l.add(markLevel(s.Avail() == s.Present()), "CS nodes:  %d of %d (%d avail, %d inactive, %d offline, %d releasing%s)",
		s.Avail(), s.Present(), s.Avail(), s.Count("inactive"), s.Count("offline"), s.Count("releasing"), failing)
	if s.License != nil {
		l.add(markLevel(s.License.Reason == ""), "%s", s.License.Line())
	}
	if r := s.Replication; r != nil {
		l.more(func(w io.Writer) {
			fmt.Fprintf(w, "Replication:  %d norm,  %d limit", r.Norm, r.Limit)
			if r.Max > 0 {
				fmt.Fprintf(w, ",  %d max", r.Max)
			}
		})
	}
}

func summarizeData(s views.Status, l *summary) {
	c := s.Chunks
	lost := slices.ContainsFunc(s.Conditions, func(c views.Condition) bool {
		return c.Is(catalog.BlocksLost) || c.Is(catalog.ShardsUnavailable)
	})
	if good := c.Degraded+c.Blocked+c.Offline == 0 && !lost; l.all || !good && s.States == nil {
		good = good && s.Health != "unknown" // the counts may precede the servers' reports
		l.add(markLevel(good), "Chunks: %s %s healthy, %s degraded, %s blocked, %s offline, %d replicating", mark(good),
			chunkShare(c, c.Healthy), chunkShare(c, less(c.Degraded, c.Blocked)), chunkShare(c, less(c.Blocked, c.Offline)), chunkShare(c, c.Offline), c.Replicating)
	}
	if line := chunkStatesLine(s.States, c); line != "" {
		l.add(markLevel(c.Degraded+c.Blocked+c.Offline == 0), "%s", line)
	}
	if text := s.Recovery.Text(); text != "" {
		l.add(markLevel(!s.Recovery.Stopped), "Recovery: %s%s", yesNo(s.Recovery.Stopped, "[!] ", ""), text)
	}
	l.more(func(w io.Writer) { writeScrubbing(w, s) })
	l.more(func(w io.Writer) { writeLosses(w, s) })
	l.more(func(w io.Writer) { writeProtection(w, s.Protection) })
	l.more(func(w io.Writer) { writeNetworks(w, s.Networks) })
	l.more(func(w io.Writer) {
		replicas := uint64(0)
		for _, c := range s.CS {
			replicas += c.Replicas
		}
		fmt.Fprintf(w, "FS:  %s in %s, %s, %s used on disk, %s, %s",
			size.Format(s.Size), english.Count(s.Files, "file"), english.Count(c.Total, "chunk"), size.Format(s.Space.Used),
			english.Count(s.Clients, "client"), english.Count(replicas, "chunk replica"))
	})
}

func writeLosses(w io.Writer, s views.Status) {
	writeLost(w, s.Lost)
	if s.Awaiting > 0 {
		fmt.Fprintf(w, "Corrupt: %s cannot be repaired while chunk servers are down\n", english.Count(s.Awaiting, "chunk"))
	}
	if n := len(s.NotJoined); n > 0 {
		fmt.Fprintf(w, "Not joined: %s. Run auth-node on %s, and then require-auth on.\n", english.Count(n, "host"), strings.Join(s.NotJoined, ", "))
	}
}

func mark(good bool) string { return yesNo(good, "[OK]", "[!]") }

func markLevel(good bool) Level {
	if good {
		return Plain
	}
	return Warn
}
