package copies

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of Copy in docs/internals/rules.md.
const (
	None Rule = iota
	CopyZeros
	CopyFlush
	CopyLoss
	CopyBase
	CopyHolders
	CopyReaders
	CopyDurable
	CopyDeleted
	CopyTables
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:        {"none", "all rules are kept"},
	CopyZeros:   {"CopyZeros", "a copy leaves out blocks that the replaced levels have zeroed"},
	CopyFlush:   {"CopyFlush", "a copy replaces its original before it is on stable storage"},
	CopyLoss:    {"CopyLoss", "a copy counts as filled although writes to it were lost"},
	CopyBase:    {"CopyBase", "a copy gets a base that has left the original's chain"},
	CopyHolders: {"CopyHolders", "levels are replaced below a holder that cannot follow"},
	CopyReaders: {"CopyReaders", "a compaction leaves out a block that a snapshot still reads"},
	CopyDurable: {"CopyDurable", "a compaction leaves out a block that only an unflushed write hides"},
	CopyDeleted: {"CopyDeleted", "the reader of a deleted snapshot follows to a compacted level"},
	CopyTables:  {"CopyTables", "a block counts as present because one replica has a damaged table"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }

// Search explores both models without a rule, until one has a violation.
func Search(without Rule, o search.Options) search.Result {
	if r := search.Run(&Compaction{Without: without}, o); r.Violation != "" || !r.Complete {
		return r
	}
	return search.Run(&Model{Without: without}, o)
}
