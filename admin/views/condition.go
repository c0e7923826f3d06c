package views

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/internal/nvmeterms"
	"pstorage/meta/metapb"
)

// Condition is a problem, as the leading metadata server judges it.
type Condition struct {
	Condition string    `json:"condition"`      // a short name that never changes
	Severity  string    `json:"severity"`       // warning, degraded, blocked, failure or unknown
	Kind      string    `json:"kind,omitempty"` // kind of the objects: volume, chunk server, ...
	Objects   []string  `json:"objects"`        // some of them if there are many
	Count     uint64    `json:"count"`          // number of all objects
	What      string    `json:"what"`
	Advice    string    `json:"advice,omitempty"`
	Since     int64     `json:"since_unix"`
	SinceAt   time.Time `json:"since,omitzero"`
	Summary   string    `json:"summary"`             // the objects and the problem as complete sentences
	CausedBy  string    `json:"caused_by,omitempty"` // the name of the condition that is its root cause
	Runbook   string    `json:"runbook,omitempty"`   // the page of the manual with the steps to take

	cause int // position of the root cause in the list, counted from 1
}

func newConditions(list []*metapb.Condition) []Condition {
	out := Map(list, func(c *metapb.Condition) Condition {
		return Condition{Condition: c.GetCode(), Severity: word(c.GetSeverity()), Kind: c.GetKind(), Objects: append([]string{}, c.GetObjects()...),
			Count: c.GetCount(), What: c.GetWhat(), Advice: c.GetAdvice(), Since: c.GetSinceUnix(), SinceAt: Time(c.GetSinceUnix()),
			Summary: summaryOf(c), Runbook: rowOf(c.GetCode()).RunbookPath()}
	})
	for i, c := range list {
		if out[i].isOfSubsystems() {
			out[i].useNVMeTerms()
		}
		if at := int(c.GetCause()); at > 0 && at <= len(list) && list[at-1].GetCause() == 0 {
			out[i].cause, out[i].CausedBy = at, out[at-1].Condition
		}
	}
	return out
}

// rowOf returns an empty row for a condition of a later version.
func rowOf(name string) catalog.Row {
	code, _ := catalog.Lookup(name)
	return code.Row()
}

// Is reports whether the condition has a code.
func (c Condition) Is(code catalog.Code) bool { return c.Condition == code.String() }

// Meaning explains the condition's code in general. It is empty if this version does not know it.
func (c Condition) Meaning() string {
	if c.isOfSubsystems() {
		return nvmeterms.Reword(rowOf(c.Condition).Meaning)
	}
	return rowOf(c.Condition).Meaning
}

// summaryOf composes the summary if the leader is too old to send one.
func summaryOf(c *metapb.Condition) string {
	if c.GetSummary() != "" || len(c.GetObjects()) == 0 {
		return cmp.Or(c.GetSummary(), english.Sentence(c.GetWhat()))
	}
	return english.Sentence(english.Names(c.GetKind(), c.GetObjects(), c.GetCount()) + ": " + c.GetWhat())
}

// Problem is a root cause with its consequences.
type Problem struct {
	Condition
	Worst   string // the highest severity of the cause and its effects
	Effects []Condition
}

// Problems returns each root cause once, with its consequences, the gravest first.
func (s Status) Problems() (problems []Problem) {
	at := map[int]int{} // by the position of the root cause
	for i, c := range s.Conditions {
		root := cmp.Or(c.cause, i+1)
		if _, listed := at[root]; !listed {
			at[root] = len(problems)
			problems = append(problems, Problem{Condition: s.Conditions[root-1], Worst: c.Severity})
		}
		if p := &problems[at[root]]; c.cause != 0 {
			p.Effects = append(p.Effects, c)
		}
	}
	return problems
}

// Remedies returns the advice for the cause. That of an effect is included only if data is at risk,
// because removing the cause normally ends its effects.
func (p Problem) Remedies() (advice []string) {
	for i, c := range append([]Condition{p.Condition}, p.Effects...) {
		if c.Advice != "" && (i == 0 || c.Severity == "failure") && !slices.Contains(advice, c.Advice) {
			advice = append(advice, c.Advice)
		}
	}
	return advice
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

// Age formats how long something has lasted.
func Age(d time.Duration) string {
	return strings.TrimPrefix(strings.ReplaceAll(Uptime(uint64(max(d, 0)/time.Second)), "  ", " "), "0m ")
}

// Text returns the summary, made safe for a terminal.
func (c Condition) Text() string { return Printable(c.Summary) }
