package print

import (
	"fmt"
	"io"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
)

// chunkStatesLine lists the states in which chunks are; "": all are healthy.
func chunkStatesLine(n *views.ChunkStates, c views.Chunks) string {
	if n == nil || n.Healthy == c.Total {
		return ""
	}
	var parts []string
	for _, s := range []struct {
		name  string
		count uint64
	}{{"healthy", n.Healthy}, {"replicating", n.Replicating}, {"offline", n.Offline}, {"void", n.Void}, {"pending", n.Pending}, {"blocked", n.Blocked},
		{"urgent", n.Urgent}, {"degraded", n.Degraded}, {"standby", n.Standby}, {"overcommitted", n.Overcommitted}, {"deleting", n.Deleting}} {
		if s.count > 0 {
			parts = append(parts, chunkShare(c, s.count)+" "+s.name)
		}
	}
	return "States: " + strings.Join(parts, ", ")
}

// problemLines returns a root cause, its effects, and what to do.
func problemLines(p views.Problem) []Line {
	out := []Line{{"  " + withAge(p.Condition), levelOf(p.Worst)}}
	for _, effect := range p.Effects {
		text := effect.Text()
		if effect.Severity != p.Severity {
			text = withAge(effect)
		}
		out = append(out, Line{"    - " + text, levelOf(effect.Severity)})
	}
	for _, advice := range p.Remedies() {
		out = append(out, Line{"    -> " + views.Printable(advice), Plain})
	}
	if len(p.Remedies()) > 0 && p.Runbook != "" {
		out = append(out, Line{"       See " + p.Runbook + ".", Plain})
	}
	return out
}

func withAge(c views.Condition) string {
	return fmt.Sprintf("%s for %s: %s", c.Severity, views.Age(now().Sub(time.Unix(c.Since, 0))), c.Text())
}

// conditionLines returns the text of a condition on its own.
func conditionLines(c views.Condition) []string {
	return views.Map(problemLines(views.Problem{Condition: c, Worst: c.Severity}), func(l Line) string { return l.Text })
}

// now is the time from which ages are computed. Tests replace it.
var now = time.Now

// maxShown is how many addresses of a network the text has; JSON has all.
const maxShown = 12

func writeNetworks(w io.Writer, all []views.Network) {
	for _, n := range all {
		what := fmt.Sprintf("Network %s (%s)", n.Name, strings.Join(n.Prefixes, ", "))
		switch n.Name {
		case "":
			what = "Outside these networks"
		case strings.Join(n.Prefixes, ", "):
			what = "Network " + n.Name
		}
		shown, more := n.Addresses, ""
		if len(shown) > maxShown {
			shown, more = shown[:maxShown], fmt.Sprintf(" and %d more", len(shown)-maxShown)
		}
		if len(shown) == 0 {
			shown = []string{"no addresses"}
		}
		fmt.Fprintf(w, "%s: %s%s\n", what, strings.Join(shown, ", "), more)
	}
}

// writeProtection shows what an administrator has switched off.
func writeProtection(w io.Writer, p *views.Protection) {
	if p != nil && p.AuthRequired && !p.DataEncrypted {
		fmt.Fprintf(w, "Network: %s (encrypt-data)\n", views.DataProtection(true))
	}
}

func writeScrubbing(w io.Writer, s views.Status) {
	v := s.Scrubbing
	fmt.Fprintf(w, "Scrub: %s verified (%s), %s (%d repaired), %s repaired; oldest: %s\n", english.Count(v.Replicas, "replica"),
		size.Format(v.Bytes), english.Count(v.Bad, "bad block"), v.Repaired, english.Count(s.Repaired, "chunk"), v.Dates)
}
