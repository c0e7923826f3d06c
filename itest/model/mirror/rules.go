package mirror

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R21 in docs/internals/rules.md.
const (
	None Rule = iota
	R21yield
	R21covers
	R21consent
	R21term
	R21offered
	R21abandon
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:       {"none", "all rules are kept"},
	R21yield:   {"R21yield", "a site completes its promotion although it has yielded in the meantime"},
	R21covers:  {"R21covers", "a site yields before its peer has all its writes"},
	R21consent: {"R21consent", "a demoted site accepts an offer that lacks its writes"},
	R21term:    {"R21term", "a site accepts an offer from an earlier term"},
	R21offered: {"R21offered", "a demotion replaces a point that the peer may have"},
	R21abandon: {"R21abandon", "a site abandons a point whose commit it has requested"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
