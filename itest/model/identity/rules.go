package identity

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R23 in docs/internals/rules.md.
const (
	None Rule = iota
	R23resync
	R23reconcile
	R23restart
	R23rebuilt
	R23pack
	R23changed
	R23since
	R23base
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:         {"none", "all rules are kept"},
	R23resync:    {"R23resync", "a resync skips a block with the source's checksum"},
	R23reconcile: {"R23reconcile", "a new holder compares only checksums"},
	R23restart:   {"R23restart", "a restarted server calls its checksums conclusive"},
	R23rebuilt:   {"R23rebuilt", "a rebuilt replica calls its checksums conclusive"},
	R23pack:      {"R23pack", "a write above a pack counts as a change of the checksum"},
	R23changed:   {"R23changed", "a source does not record a write that a dropped replica misses"},
	R23since:     {"R23since", "a source begins its record of changes while it is in the activity log"},
	R23base:      {"R23base", "a resync relies on the record although its own replica is in the activity log"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
