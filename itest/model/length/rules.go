package length

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R15 in docs/internals/rules.md.
const (
	None Rule = iota
	R15reserve
	R15zero
	R15flush
	R15commit
	R15publish
	R15cut
	R15shorter
	R15mark
	R15trim
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:       {"none", "all rules are kept"},
	R15reserve: {"R15reserve", "the holder writes beyond the capacity that is on record"},
	R15zero:    {"R15zero", "a file is extended over bytes that may not be zeros"},
	R15flush:   {"R15flush", "a length is committed before the data below it are durable"},
	R15commit:  {"R15commit", "a sync returns before the length is committed"},
	R15publish: {"R15publish", "a length is committed without a flush where power can bring back old bytes"},
	R15cut:     {"R15cut", "what a truncation cuts off is zeroed before the shorter length is committed"},
	R15shorter: {"R15shorter", "a truncation commits a length that is longer than the one on record"},
	R15mark:    {"R15mark", "a truncation lowers the capacity together with the length"},
	R15trim:    {"R15trim", "the capacity is lowered before the zeros there are durable"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
