package recovery

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"pstorage/meta/chunks/sessions"
)

var update = flag.Bool("update", false, "rewrite testdata/decisions.txt")

const decisionsFile = "testdata/decisions.txt"

const decisionsLegend = `# The decision for every combination of up to three members, which are numbered from 1.
# Regenerate: go test ./meta/chunks/recovery -run TestEveryDecisionIsRecorded -update
#
# removed: by rm-cs -f. killed, cut, old: unverified after a process crash, after a power failure,
# or from an outdated directory. torn: its journal. refused: to be the source. unusable: refused
# even as a last resort. "|" separates equally good choices.
`

type namedCondition struct {
	name string
	condition
}

// memberStates lists the states that a member can have.
func memberStates() []namedCondition {
	all := []namedCondition{{"removed", condition{gone: true}}, {"down", condition{}}, {"sound", condition{up: true}},
		{"missing", condition{up: true, level: sessions.Missing}}, {"corrupt", condition{up: true, level: sessions.Corrupt}}}
	for i, cause := range []sessions.Health{sessions.ProcessDied, sessions.MachineDied, sessions.Outdated} {
		add := func(suffix string, level sessions.Health, torn, unusable bool) {
			all = append(all, namedCondition{[]string{"killed", "cut", "old"}[i] + suffix,
				condition{up: true, level: level, torn: torn, crash: sessions.Crash{Cause: cause, Unusable: unusable}}})
		}
		add("", cause, false, false)
		if cause != sessions.Outdated {
			add("+torn", cause, true, false)
		}
		add("+refused", sessions.Unreadable, false, false)
		add("+missing", sessions.Missing, false, false)
		add("+corrupt", sessions.Corrupt, false, false)
		add("+unusable", sessions.Missing, false, true)
	}
	return all
}

// eachCombination visits every multiset of one to three members.
func eachCombination(visit func(names string, members []condition)) {
	states := memberStates()
	var extend func(from int, names []string, members []condition)
	extend = func(from int, names []string, members []condition) {
		for i := from; i < len(states) && len(members) < 3; i++ {
			c := states[i].condition
			c.server = uint32(len(members) + 1)
			names, members := append(slices.Clone(names), states[i].name), append(slices.Clone(members), c)
			visit(strings.Join(names, " "), members)
			extend(i, names, members)
		}
	}
	extend(0, nil, nil)
}

func describe(r resolution) string {
	var words []string
	list := func(name string, servers ...uint32) {
		if len(servers) > 0 && servers[0] != 0 {
			words = append(words, name+"="+strings.ReplaceAll(strings.Trim(fmt.Sprint(servers), "[]"), " ", ","))
		}
	}
	mark := func(name string, set bool) {
		if set {
			words = append(words, name)
		}
	}
	list("drop", r.drop...)
	list("source", r.source)
	list("others", r.others...)
	list("helpers", r.helpers...)
	list("behind", r.behind...)
	list("trial-without", r.absent...)
	mark("corrupt", r.corrupt)
	mark("last", r.last)
	mark("resort", r.lastResort)
	mark("lost", r.lost)
	mark("wait", len(words) == 0)
	return strings.Join(words, " ")
}

func TestEveryDecisionIsRecorded(t *testing.T) {
	var got []string
	eachCombination(func(names string, members []condition) {
		var choices []string
		for which := range members {
			if d := describe(resolveChunk(members, which, 0)); !slices.Contains(choices, d) {
				choices = append(choices, d)
			}
		}
		got = append(got, names+": "+strings.Join(choices, " | ")+"\n")
	})
	if *update {
		if err := os.WriteFile(decisionsFile, []byte(decisionsLegend+strings.Join(got, "")), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	recorded, err := os.ReadFile(decisionsFile)
	if err != nil {
		t.Fatal(err)
	}
	want := slices.Collect(strings.Lines(strings.TrimPrefix(string(recorded), decisionsLegend)))
	if len(got) != len(want) {
		t.Fatalf("%d combinations, but %d are recorded", len(got), len(want))
	}
	for i := range got {
		if got[i] != want[i] {
			t.Errorf("\n got %swant %s", got[i], want[i])
		}
	}
}
