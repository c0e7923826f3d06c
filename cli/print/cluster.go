package print

import (
	"fmt"
	"io"
	"strings"
	"time"

	"pstorage/admin/size"
	"pstorage/admin/views"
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

// conditionLines returns the problem, and what to do about it.
func conditionLines(c views.Condition) []string {
	out := []string{fmt.Sprintf("  %s for %s: %s%s", c.Severity, views.Age(now().Sub(time.Unix(c.Since, 0))),
		views.Printable(c.Subject()), views.Printable(c.What))}
	if c.Advice != "" {
		out = append(out, "    -> "+views.Printable(c.Advice))
	}
	return out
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
			shown = []string{"nobody is reached there"}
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
	fmt.Fprintf(w, "Verified: %d replicas (%s), %d bad blocks (%d mended), %d chunks repaired; longest ago: %s\n",
		v.Replicas, size.Format(v.Bytes), v.Bad, v.Repaired, s.Repaired, v.Dates)
}
