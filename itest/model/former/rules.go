package former

import "pstorage/itest/model/search"

// Rule is a rule that can be disabled.
type Rule uint8

// The parts of the rule Former in docs/internals/rules.md.
const (
	None Rule = iota
	FormerFlushed
	FormerEpoch
	FormerRewrite
	FormerSame
	FormerMask
	FormerAside
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:          {"none", "all rules are kept"},
	FormerFlushed: {"FormerFlushed", "a snapshot counts as complete on a dropped replica although it was not flushed yet"},
	FormerEpoch:   {"FormerEpoch", "a replica that was dropped from a closed volume counts as current after the volume was opened"},
	FormerRewrite: {"FormerRewrite", "a snapshot counts as complete on a dropped replica after a scrub has rewritten it"},
	FormerSame:    {"FormerSame", "the remains of an aborted rebuild pass for the replica that was dropped"},
	FormerMask:    {"FormerMask", "a salvaged replica serves its incomplete layers"},
	FormerAside:   {"FormerAside", "a salvage deletes the incomplete layers"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
