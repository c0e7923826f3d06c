package standby

import "pstorage/itest/model/search"

// Rule is a rule that can be disabled.
type Rule uint8

// The parts of the rule ALUA in docs/internals/rules.md.
const (
	None Rule = iota
	ALUAowner
	ALUAload
	ALUAproof
	ALUAexpire
	ALUAwait
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:       {"none", "all rules are kept"},
	ALUAowner:  {"ALUAowner", "a host that believes itself active executes commands without the volume's lease"},
	ALUAload:   {"ALUAload", "a new owner uses the reservations that it knew before it took the lease"},
	ALUAproof:  {"ALUAproof", "a new owner executes a write that was sent before it became active"},
	ALUAexpire: {"ALUAexpire", "the owner executes a relayed command however late it is"},
	ALUAwait:   {"ALUAwait", "a standby host answers BUSY while its relayed command can still begin"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
