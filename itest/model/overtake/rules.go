package overtake

import "pstorage/itest/model/search"

// Rule is a rule that can be disabled.
type Rule uint8

// The parts of the rule NVMe in docs/internals/rules.md.
const (
	None Rule = iota
	NVMeOrder
	NVMeClosed
	NVMeExpire
	NVMeLast
	NVMeOwner
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:       {"none", "all rules are kept"},
	NVMeOrder:  {"NVMeOrder", "a write begins while an overlapping one of its host is at the volume"},
	NVMeClosed: {"NVMeClosed", "a write begins although its connection was closed"},
	NVMeExpire: {"NVMeExpire", "a write begins although its controller has missed a keep-alive"},
	NVMeLast:   {"NVMeLast", "the connection is checked before the write is visible to later ones"},
	NVMeOwner:  {"NVMeOwner", "a write takes effect after its server has lost the volume's lease"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
