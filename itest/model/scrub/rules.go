package scrub

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R22 in docs/internals/rules.md.
const (
	None Rule = iota
	R22quiet
	R22keep
	R22replace
	R22base
	ruleCount
)

var about = [ruleCount]struct{ name, without string }{
	None:       {"none", "all rules are kept"},
	R22quiet:   {"R22quiet", "replicas are compared while a write is in flight"},
	R22keep:    {"R22keep", "saved versions are dropped when a resync has made the replicas agree"},
	R22replace: {"R22replace", "a chosen version overwrites a newer write"},
	R22base:    {"R22base", "a backup builds on one from before a repair"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
