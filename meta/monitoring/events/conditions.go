package events

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"time"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/monitoring/health"
)

const (
	// maxSingle is how many objects may have the same condition, each with an event of its own. If
	// more have it, it is one condition of all of them until the last has recovered.
	maxSingle = 32
	// longObject is the length from which an object's name is replaced in keys.
	longObject = 200
)

// fact is a condition of one object, or of several together.
type fact struct {
	kind     Kind
	of       string // kind of the objects
	objects  []string
	together bool
	follows  bool   // it stands without an event of its own
	grade    uint64 // rises as the condition gets graver
	severity Severity
	host     string
	what     string
	since    time.Time
}

func (f *fact) key() key {
	if f.together {
		return key{f.kind.Code, f.of, ""}
	}
	return key{f.kind.Code, f.of, objectKey(f.objects)}
}

// key names a fact, and what stands for it in the log.
type key struct{ code, of, object string }

func objectKey(objects []string) string {
	if len(objects) == 0 {
		return ""
	}
	if len(objects[0]) <= longObject {
		return objects[0]
	}
	sum := sha256.Sum256([]byte(objects[0]))
	return hex.EncodeToString(sum[:])
}

// conditions adds the conditions that have begun, or have become graver, since the log was written.
// If certain, it adds those that have ended, too. An unknown state can hide a condition, so none
// ends meanwhile. It can last indefinitely, so it delays new ones only until the leader is certain.
func (r *record) conditions(holding health.List, certain bool) {
	if unknown := func(c health.Condition) bool { return c.Severity == health.Unknown }; slices.ContainsFunc(holding, unknown) {
		if !certain {
			return
		}
		holding, certain = slices.DeleteFunc(slices.Clone(holding), unknown), false
	}
	stands := map[key]*fsmpb.StandingCondition{}
	for _, s := range r.active {
		stands[key{s.Code, s.Kind, s.Object}] = s
	}
	facts := r.facts(append(holding[:len(holding):len(holding)], r.clusterHealth(holding)...), stands)
	r.begin(facts, stands)
	if certain {
		r.end(holding, facts, stands)
	}
}

// clusterHealth returns a condition for the whole cluster if one that has settled costs redundancy,
// or makes users wait.
func (r *record) clusterHealth(holding health.List) health.List {
	c := health.Condition{Code: catalog.ClusterHealth, Severity: health.Warning, Since: r.now, Planned: true}
	for _, h := range holding {
		kind, age := KindOf(h.Code.String()), r.now.Sub(h.Since)
		mayPass := blocks(h) && age < kind.Escalates // the summary must not alert before its cause
		if h.Severity > health.Warning && age >= kind.Settles && !mayPass {
			c.Severity, c.Since, c.Planned = max(c.Severity, h.Severity), earlier(c.Since, h.Since), c.Planned && h.Planned
		}
	}
	if c.Severity == health.Warning {
		return nil
	}
	c.What = fmt.Sprintf("the cluster is %s, with %d active, %d inactive and %d offline chunk servers",
		words[c.Severity], r.servers.Active, r.servers.Inactive, r.servers.Offline)
	return health.List{c}
}

// words are the guide's for the cluster's health, as far as it has them.
var words = map[health.Severity]string{health.Degraded: "degraded", health.Blocked: "blocked", health.Failure: "failed"}

// facts returns the conditions that are worth an event, by their keys.
func (r *record) facts(holding health.List, stands map[key]*fsmpb.StandingCondition) map[key]*fact {
	type group struct{ code, of string }
	groups := map[group][]*fact{}
	for _, c := range holding {
		f, all := r.factOf(c), key{c.Code.String(), c.Kind, ""}
		if r.now.Sub(c.Since) >= f.kind.Settles || stands[f.key()] != nil || stands[all] != nil {
			groups[group{all.code, c.Kind}] = append(groups[group{all.code, c.Kind}], f)
		}
	}
	out := map[key]*fact{}
	for g, list := range groups {
		if list[0].objects != nil && (list[0].kind.Together || len(list) > maxSingle || stands[key{g.code, g.of, ""}] != nil) {
			list = []*fact{united(list)}
		}
		for _, f := range list {
			out[f.key()] = f
		}
	}
	for k, f := range out {
		f.become(k, out, stands)
	}
	return out
}

// become puts what a condition has become in its place. A new leader does not know at first how
// long the condition has lasted, but the log does.
func (f *fact) become(k key, facts map[key]*fact, stands map[key]*fsmpb.StandingCondition) {
	next := key{f.kind.Becomes, k.of, k.object}
	was := stands[next]
	if next.code == "" || facts[next] == nil && was == nil {
		return
	}
	delete(facts, k)
	if facts[next] == nil {
		f.kind, f.grade = KindOf(next.code), was.Grade
		facts[next] = f
	}
}

func (r *record) factOf(c health.Condition) *fact {
	f := &fact{kind: KindOf(c.Code.String()), of: c.Kind, host: c.Host, what: c.What, since: c.Since, follows: c.Follows}
	f.severity = r.severityOf(c, f.kind)
	f.grade = gradeOf(c, f.severity)
	if c.Object != "" {
		f.objects = []string{c.Object}
	}
	return f
}

// gradeOf orders conditions by their severity; then by whether they are unplanned; then by whether
// they alert; then by their step. Grades are stored, so the bits keep their places.
func gradeOf(c health.Condition, event Severity) uint64 {
	grade := uint64(c.Severity)<<9 + uint64(c.Step)
	if !c.Planned {
		grade += 1 << 8
	}
	if event == Error {
		grade += 1 << 7
	}
	return grade
}

// united makes one fact of all, as grave as the gravest.
func united(all []*fact) *fact {
	worst := *slices.MaxFunc(all, func(a, b *fact) int { return cmp.Compare(a.grade, b.grade) })
	worst.objects, worst.host, worst.together = nil, "", true
	for _, f := range all {
		if f.grade == worst.grade {
			worst.objects = append(worst.objects, f.objects...)
		}
		worst.since, worst.follows = earlier(worst.since, f.since), worst.follows && f.follows
	}
	slices.Sort(worst.objects)
	worst.objects = slices.Compact(worst.objects) // a volume's retired states have its name too
	return &worst
}

// begin adds the facts that are new or have become graver. Equal ones are one event.
func (r *record) begin(facts map[key]*fact, stands map[key]*fsmpb.StandingCondition) {
	type sentence struct {
		code, of, host, what string
		severity             Severity
	}
	groups := map[sentence][]*fact{}
	for k, f := range facts {
		switch was := stands[k]; {
		case f.follows && (was == nil || f.grade != was.Grade):
			r.stand(f, 0)
		case was == nil || f.grade > was.Grade:
			s := sentence{f.kind.Code, f.of, f.host, f.what, f.severity}
			groups[s] = append(groups[s], f)
		case f.grade < was.Grade: // it is said when it gets graver again
			r.stand(f, 0)
		}
	}
	for s, group := range groups {
		var objects []string
		for _, f := range group {
			objects = append(objects, f.objects...)
		}
		slices.Sort(objects)
		e := &fsmpb.Event{Time: r.now.UnixMilli(), Code: s.code, Severity: uint32(s.severity), System: group[0].kind.System, Kind: s.of,
			Objects: fitting(objects), Message: eventText(s.of, objects, s.host, s.what)}
		if r.waits(e) {
			continue // the conditions are still new the next time
		}
		at := r.append(e)
		for _, f := range group {
			r.stand(f, at)
		}
	}
}

// stand notes that a condition holds, and which event of the entry says so; 0: an earlier one.
func (r *record) stand(f *fact, event uint64) {
	k := f.key()
	r.entry.Began = append(r.entry.Began, &fsmpb.StandingCondition{Code: k.code, Kind: k.of,
		Object: k.object, Grade: f.grade, Since: f.since.UnixMilli(), Event: event})
}

// end adds the conditions that hold no more. Those of one name are one event.
func (r *record) end(holding health.List, facts map[key]*fact, stands map[key]*fsmpb.StandingCondition) {
	type name struct {
		code, of string
		removed  bool
	}
	groups := map[name][]*fsmpb.StandingCondition{}
	holds := map[string]bool{}
	for _, c := range holding {
		holds[c.Code.String()] = true
	}
	for k, s := range stands {
		next := KindOf(k.code).Becomes
		switch {
		case facts[k] != nil, slices.ContainsFunc(KindOf(k.code).HiddenBy, func(code string) bool { return holds[code] }):
		case k.code == catalog.ClusterHealth.String() && holding.Worst() > health.Warning: // a condition has yet to settle
		case next != "" && facts[key{next, k.of, k.object}] != nil, k.object != "" && facts[key{k.code, k.of, ""}] != nil:
			r.entry.Ended = append(r.entry.Ended, s) // something else stands in its place
		default:
			n := name{k.code, k.of, r.wasRemoved(k)}
			groups[n] = append(groups[n], s)
		}
	}
	for n, group := range groups {
		kind, began := KindOf(n.code), group[0].Since
		var objects []string
		for _, s := range group {
			began = min(began, s.Since)
			if s.Object != "" {
				objects = append(objects, s.Object)
			}
		}
		slices.Sort(objects)
		e := &fsmpb.Event{Time: r.now.UnixMilli(), Code: n.code, System: kind.System, Kind: n.of, Objects: fitting(objects), Ended: true}
		e.Message = eventText(n.of, objects, "", r.ended(kind, n.removed)) + " (after " + english.Duration(r.now.Sub(time.UnixMilli(began))) + ")"
		if r.waits(e) {
			continue
		}
		r.append(e)
		r.entry.Ended = append(r.entry.Ended, group...)
	}
}

// wasRemoved reports whether a condition has ended because its chunk server was dropped.
func (r *record) wasRemoved(k key) bool {
	id, err := strconv.ParseUint(k.object, 10, 32)
	return err == nil && k.of == health.ChunkServer && r.view.Server(uint32(id)).GetDropped()
}

// ended returns what is said when a condition has ended.
func (r *record) ended(k Kind, removed bool) string {
	switch {
	case removed:
		return "{was|were} removed from the cluster"
	case k.Code == catalog.ClusterHealth.String():
		return fmt.Sprintf("%s; active chunk servers: %d", k.Ended, r.servers.Active)
	}
	return k.Ended
}

// eventText returns the text of an event.
func eventText(kind string, objects []string, host, what string) string {
	return english.Capital(health.Describe(kind, objects, uint64(len(objects)), host, what))
}
