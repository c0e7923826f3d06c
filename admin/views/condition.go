package views

import (
	"fmt"
	"strings"
	"time"

	"pstorage/meta/metapb"
)

// Condition is a problem, as the leading metadata server judges it.
type Condition struct {
	Condition string   `json:"condition"`      // a short name that never changes
	Severity  string   `json:"severity"`       // warning, degraded, blocked, failure or unknown
	Kind      string   `json:"kind,omitempty"` // kind of the objects: volume, chunk server, ...
	Objects   []string `json:"objects"`        // some of them if there are many
	Count     uint64   `json:"count"`          // number of all objects
	What      string   `json:"what"`
	Advice    string   `json:"advice,omitempty"`
	Since     int64    `json:"since_unix"`
}

func newConditions(list []*metapb.Condition) []Condition {
	out := []Condition{}
	for _, c := range list {
		out = append(out, Condition{c.GetCode(), word(c.GetSeverity()), c.GetKind(), append([]string{}, c.GetObjects()...),
			c.GetCount(), c.GetWhat(), c.GetAdvice(), c.GetSinceUnix()})
	}
	return out
}

func word(s metapb.Condition_Severity) string { return strings.ToLower(s.String()) }

// healthWord returns the health of the cluster or of a volume, by its gravest condition; empty: the
// metadata servers do not report it. A condition that holds up no request, and costs no redundancy,
// does not count.
func healthWord(s metapb.Condition_Severity) string {
	switch s {
	case metapb.Condition_UNSPECIFIED:
		return ""
	case metapb.Condition_WARNING:
		return word(metapb.Condition_HEALTHY)
	}
	return word(s)
}

// maxNamed is how many objects a line names.
const maxNamed = 5

// Subject lists the objects: "volumes a, b".
func (c Condition) Subject() string {
	if len(c.Objects) == 0 {
		return ""
	}
	named, kind := c.Objects[:min(len(c.Objects), maxNamed)], c.Kind
	if c.Count > 1 {
		kind += "s"
	}
	text := kind + " " + strings.Join(named, ", ")
	if more := c.Count - uint64(len(named)); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text + ": "
}

// Age formats how long something has lasted.
func Age(d time.Duration) string {
	return strings.TrimPrefix(strings.ReplaceAll(Uptime(uint64(max(d, 0)/time.Second)), "  ", " "), "0m ")
}

// Text returns the condition as stat words it, without its severity and age.
func (c Condition) Text() string { return Printable(c.Subject()) + Printable(c.What) }
