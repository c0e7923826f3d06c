package health

import (
	"cmp"
	"slices"
	"strings"

	"pstorage/internal/english"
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

// WithDoubts makes the doubts in a list Unknown, and puts them first, if the list would otherwise
// say healthy. A search can take long, so it must not hide a known problem. It changes the list.
func (l List) WithDoubts() List {
	if l.Worst() > Warning {
		return l
	}
	for i := range l {
		if l[i].Doubt {
			l[i].Severity = Unknown
		}
	}
	slices.SortStableFunc(l, func(a, b Condition) int { return cmp.Compare(b.Severity, a.Severity) })
	return l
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
	groups, groupOf := l.merge()
	for _, g := range groups {
		c, count := g.first, uint64(g.count)
		slices.Sort(g.objects)
		out = append(out, &metapb.Condition{Code: c.Code.String(), Severity: c.Severity, Kind: c.Kind, Objects: g.objects, Count: count, SinceUnix: g.since,
			What:    agreeVerb(count, c.What),
			Summary: english.Sentence(Describe(c.Kind, g.objects, count, c.Host, c.What)),
			Advice:  english.Sentence(english.Agree(count, c.Advice)),
			Cause:   groupOf[c.Cause],
		})
	}
	return out
}

// group is a set of conditions that differ only in their objects.
type group struct {
	first   *Condition
	objects []string // at most maxObjects
	count   int
	since   int64
}

// merge returns the groups in the order of the list, and the position of each condition's group,
// counted from 1.
func (l List) merge() (groups []group, groupOf map[Identity]uint32) {
	type text struct {
		code, kind, host, what, advice string
		severity                       Severity
	}
	type member struct {
		group  uint32
		object string
	}
	positions, counted, groupOf := map[text]uint32{}, map[member]bool{}, map[Identity]uint32{}
	for i := range l {
		c := &l[i]
		t := text{c.Code.String(), c.Kind, c.Host, c.What, c.Advice, c.Severity}
		if positions[t] == 0 {
			groups = append(groups, group{first: c, since: c.Since.Unix()})
			positions[t] = uint32(len(groups))
		}
		m := member{positions[t], c.Object}
		g := &groups[m.group-1]
		g.since, groupOf[c.Identity()] = min(g.since, c.Since.Unix()), m.group
		if c.Object != "" && counted[m] { // a volume's retired states have its name too
			continue
		}
		counted[m] = true
		g.count++
		if c.Object != "" && len(g.objects) < maxObjects {
			g.objects = append(g.objects, c.Object)
		}
	}
	return groups, groupOf
}

// Word returns the name of a severity, as people and programs read it.
func Word(s Severity) string { return strings.ToLower(s.String()) }

// Describe joins objects of one kind, of which there are total, with a statement about them. A
// statement that starts with the two forms of a verb, such as "{is|are} full", is the predicate of
// the objects. Any other statement follows a colon.
func Describe(kind string, objects []string, total uint64, host, what string) string {
	predicate := strings.HasPrefix(what, "{")
	if kind == Folder {
		kind = "directory" // the kind itself is part of the JSON output
	}
	switch {
	case kind != "" && len(objects) == 0 && predicate:
		return "every affected " + kind + " " + agreeVerb(1, what)
	case kind == "" || len(objects) == 0:
		return agreeVerb(total, what)
	}
	subject := english.Names(kind, objects, total)
	if host != "" {
		subject += " on host " + host
	}
	if !predicate {
		subject += ":"
	}
	return subject + " " + agreeVerb(total, what)
}

// agreeVerb resolves only the leading verb, because the rest may quote a user's text.
func agreeVerb(total uint64, what string) string {
	if !strings.HasPrefix(what, "{") {
		return what
	}
	end := strings.IndexByte(what, '}') + 1
	return english.Agree(max(total, 1), what[:end]) + what[end:]
}
