package health

import (
	"slices"
	"strconv"
	"strings"

	"pstorage/meta/metapb"
)

// maxObjects is how many objects a condition names.
const maxObjects = 100

// List has all conditions, the gravest first.
type List []Condition

// Worst returns the highest severity in the list.
func (l List) Worst() Severity {
	if len(l) == 0 {
		return Healthy
	}
	return l[0].Severity
}

// Of returns the conditions of each object of a kind.
func (l List) Of(kind string) map[string]List {
	out := map[string]List{}
	for _, c := range l {
		if c.Kind == kind {
			out[c.Object] = append(out[c.Object], c)
		}
	}
	return out
}

// Together merges conditions that say the same of several objects, in the form for clients.
func (l List) Together() (out []*metapb.Condition) {
	type sentence struct {
		code, kind, what, advice string
		severity                 Severity
	}
	groups := map[sentence]*metapb.Condition{}
	named := map[sentence]map[string]bool{} // a volume's retired states have its name too
	for _, c := range l {
		s := sentence{c.Code, c.Kind, c.What, c.Advice, c.Severity}
		g := groups[s]
		if g == nil {
			g = &metapb.Condition{Code: c.Code, Severity: c.Severity, Kind: c.Kind, What: c.What, Advice: c.Advice, SinceUnix: c.Since.Unix()}
			groups[s], named[s] = g, map[string]bool{}
			out = append(out, g)
		}
		g.SinceUnix = min(g.SinceUnix, c.Since.Unix())
		if c.Object != "" && named[s][c.Object] {
			continue
		}
		named[s][c.Object] = true
		g.Count++
		if c.Object != "" && len(g.Objects) < maxObjects {
			g.Objects = append(g.Objects, c.Object)
		}
	}
	for _, g := range out {
		slices.Sort(g.Objects)
	}
	return out
}

// Word returns the name of a severity, as people and programs read it.
func Word(s Severity) string { return strings.ToLower(s.String()) }

// maxNamed is how many objects Name names.
const maxNamed = 5

// Name names objects of one kind in a sentence: "volumes a, b".
func Name(kind string, objects []string) string {
	named := objects[:min(len(objects), maxNamed)]
	if len(objects) > 1 {
		kind += "s"
	}
	text := kind + " " + strings.Join(named, ", ")
	if more := len(objects) - len(named); more > 0 {
		text += " and " + strconv.Itoa(more) + " more"
	}
	return text
}
