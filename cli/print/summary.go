package print

import (
	"fmt"
	"io"
	"strings"

	"pstorage/admin/size"
)

// summary collects the lines before the tables.
type summary struct {
	lines []Line
	all   bool // also those that matter only when an administrator asks for them
}

func (l *summary) add(mood Mood, format string, args ...any) {
	for text := range strings.Lines(fmt.Sprintf(format, args...)) {
		l.lines = append(l.lines, Line{strings.TrimSuffix(text, "\n"), mood})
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

// Summary returns the lines before the tables. The first ones say what is wrong, since when, whom
// it concerns, and what to do. all: also what is no news.
func (s Status) Summary(all bool) []Line {
	l := &summary{all: all}
	for _, m := range s.MDS {
		if m.Leader {
			l.more(func(w io.Writer) { fmt.Fprintf(w, "connected to MDS#%d", m.ID) })
		}
	}
	l.add(moodOf(s.state()), "Cluster '%s': %s", s.Cluster, s.state())
	for _, c := range s.Conditions {
		for i, text := range c.lines() {
			l.lines = append(l.lines, Line{text, []Mood{moodOf(c.Severity), Plain}[min(i, 1)]})
		}
	}
	s.summarizeServers(l)
	s.summarizeData(l)
	return l.lines
}

// moodOf returns that of a severity or of a health.
func moodOf(severity string) Mood {
	switch severity {
	case "healthy":
		return Good
	case "blocked", "failure":
		return Bad
	}
	return Warn
}

func (s Status) summarizeServers(l *summary) {
	ample, allocatable := s.Space.Free > s.Space.Total/scarceShare, ""
	if a := s.Allocatable; a != nil {
		ample = ample && a.Free > a.Total/scarceShare
		allocatable = fmt.Sprintf("allocatable %s of %s, ", size.Format(a.Free), size.Format(a.Total))
	}
	l.add(markMood(ample), "Space: %s %sfree %s of %s", mark(ample), allocatable, size.Format(s.Space.Free), size.Format(s.Space.Total))
	if s.Verifying {
		l.add(Bad, "%s", s.verification())
	}
	if s.Waiting.Requests > 0 {
		l.add(Bad, "Full: %d requests to %d volumes wait for room", s.Waiting.Requests, s.Waiting.Volumes)
	}
	uptime := ""
	if s.Led > 0 {
		uptime = ", epoch uptime: " + Uptime(s.Led)
	}
	l.add(markMood(!s.mdsAway()), "MDS nodes: %d of %d%s", s.mdsUp(), len(s.MDS), uptime)
	failing := ""
	if n := s.count("failing"); n > 0 {
		failing = fmt.Sprintf(", %d failing", n)
	}
	l.add(markMood(s.avail() == s.present()), "CS nodes:  %d of %d (%d avail, %d inactive, %d offline, %d releasing%s)",
		s.avail(), s.present(), s.avail(), s.count("inactive"), s.count("offline"), s.count("releasing"), failing)
	if s.License != nil {
		l.add(markMood(s.License.Reason == ""), "%s", s.License.Line())
	}
	if r := s.Replication; r != nil {
		l.more(func(w io.Writer) {
			fmt.Fprintf(w, "Replication:  %d norm,  %d limit", r.Norm, r.Limit)
			if r.Max > 0 {
				fmt.Fprintf(w, ",  %d max", r.Max)
			}
		})
	}
	if s.IO != nil {
		l.add(Plain, "IO: %s", s.IO)
	}
}

func (s Status) summarizeData(l *summary) {
	c := s.Chunks
	if good := c.Degraded+c.Blocked+c.Offline == 0; l.all || !good && s.States == nil {
		l.add(markMood(good), "Chunks: %s %s healthy, %s degraded, %s blocked, %s offline, %d replicating", mark(good),
			c.share(c.Healthy), c.share(less(c.Degraded, c.Blocked)), c.share(less(c.Blocked, c.Offline)), c.share(c.Offline), c.Replicating)
	}
	if line := s.States.line(c); line != "" {
		l.add(markMood(c.Degraded+c.Blocked+c.Offline == 0), "%s", line)
	}
	if line := s.Recovery.line(); line != "" {
		l.add(markMood(!s.Recovery.Stopped), "%s", line)
	}
	l.more(s.writeScrubbing)
	l.more(s.writeLosses)
	l.more(s.Protection.write)
	l.more(func(w io.Writer) { writeNetworks(w, s.Networks) })
	l.more(func(w io.Writer) {
		replicas := uint64(0)
		for _, c := range s.CS {
			replicas += c.Replicas
		}
		fmt.Fprintf(w, "FS:  %s in %d files, %d chunks, %s used on disk, %d clients, %d chunk replicas", size.Format(s.Size), s.Files, c.Total, size.Format(s.Space.Used), s.Clients, replicas)
	})
}

func (s Status) writeLosses(w io.Writer) {
	if s.Losses > 0 {
		fmt.Fprintf(w, "Losses: %s\n", losses(s.Losses))
	}
	if s.Lost > 0 {
		fmt.Fprintf(w, "Lost: %s\n", lostBlocks(s.Lost))
	}
	if s.Awaiting > 0 {
		fmt.Fprintf(w, "Bad: %d chunks have bad blocks of which good copies may be on servers that are away\n", s.Awaiting)
	}
	if n := len(s.Strangers); n > 0 {
		fmt.Fprintf(w, "Not joined: %d machines that use the cluster: run auth-node on %s; then require-auth on\n", n, strings.Join(s.Strangers, ", "))
	}
}

func mark(good bool) string {
	if good {
		return "[OK]"
	}
	return "[!]"
}

func markMood(good bool) Mood {
	if good {
		return Plain
	}
	return Warn
}
