package members

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R14 in docs/internals/rules.md.
const (
	None Rule = iota
	R14proof
	R14leader
	R14everyone
	R14servers
	R14reach
	R14term
	R14seen
	R14entry
	R14keep
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:        {"none", "all rules are kept"},
	R14proof:    {"R14proof", "a member that was just started votes, and stands for election, like any other"},
	R14leader:   {"R14leader", "a member that has heard of a leader counts as proven before it has what that leader has committed"},
	R14everyone: {"R14everyone", "a member that was just started asks only those that are up"},
	R14servers:  {"R14servers", "the chunk servers are not asked where a member is silent"},
	R14reach:    {"R14reach", "a member that has asked everybody votes for whoever has more than itself"},
	R14term:     {"R14term", "a member that was just started votes, or stands for election, in a term in which it may have voted before"},
	R14seen:     {"R14seen", "a chunk server takes orders from whoever leads"},
	R14entry:    {"R14entry", "a chunk server compares how long the leader's log is, not what is in it"},
	R14keep:     {"R14keep", "a member discards entries that it knows to be committed when a leader says so"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }

// Case has bounds that are small enough to explore all states, and large enough to show the need
// for the named rules.
type Case struct {
	Name   string
	Bounds Bounds
	Needs  []Rule
}

// Cases returns all cases.
func Cases() []Case {
	return []Case{
		{"one is behind, another forgets", Bounds{Behind: true, Crashes: 2, Restores: 1, Entries: 3},
			[]Rule{R14proof, R14leader, R14everyone, R14servers, R14reach}},
		{"nobody waits for the chunk server", Bounds{Behind: true, Crashes: 2, Restores: 1, Entries: 3, Impatient: true},
			[]Rule{R14seen, R14entry, R14keep}},
		{"votes are forgotten", Bounds{Crashes: 2, Restores: 1, Entries: 3}, []Rule{R14term}},
	}
}
