package lun

import "pstorage/itest/model/search"

// Rule is a rule that can be disabled.
type Rule uint8

// The parts of the rule LUN in docs/internals/rules.md.
const (
	None Rule = iota
	LUNregister
	LUNstarting
	LUNlease
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:        {"none", "all rules are kept"},
	LUNregister: {"LUNregister", "a mount checks for targets before it registers as a writer"},
	LUNstarting: {"LUNstarting", "a mount overlooks a target whose start is not committed yet"},
	LUNlease:    {"LUNlease", "a mount checks for targets before it takes the lease, and not afterward"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
