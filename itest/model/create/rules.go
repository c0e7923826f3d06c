package create

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of Jcreate in docs/internals/rules.md.
const (
	None Rule = iota
	CreateName
	CreateFlush
	CreateCheckpoint
	CreateAgain
	CreateKeep
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:             {"none", "all rules are kept"},
	CreateName:       {"CreateName", "a file stops being provisional before its name is durable"},
	CreateFlush:      {"CreateFlush", "a flush relies on the sync of a provisional file"},
	CreateCheckpoint: {"CreateCheckpoint", "the journal frees the records of a provisional file"},
	CreateAgain:      {"CreateAgain", "a provisional file is not created again after a power cut"},
	CreateKeep:       {"CreateKeep", "a provisional file is created again although only the process has ended"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
