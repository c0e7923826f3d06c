package resume

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R18 in docs/internals/rules.md.
const (
	None Rule = iota
	R18compare
	R18grant
	R18unchanged
	R18own
	R18recovered
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:         {"none", "all rules are kept"},
	R18compare:   {"R18compare", "a client goes on with any lease that it gets"},
	R18grant:     {"R18grant", "a data epoch is put on record only when its holder closes the file"},
	R18unchanged: {"R18unchanged", "a holder that has written gives the data epoch back"},
	R18own:       {"R18own", "a holder gives back a data epoch that has begun with an earlier lease"},
	R18recovered: {"R18recovered", "recovered metadata keep their data epochs"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
