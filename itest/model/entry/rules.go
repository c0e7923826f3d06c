package entry

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of Jentry in docs/internals/rules.md.
const (
	None Rule = iota
	EntrySync
	EntryCheckpoint
	EntryReplay
	EntryOnce
	EntryLost
	EntryCopy
	EntryTorn
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:            {"none", "all rules are kept"},
	EntrySync:       {"EntrySync", "a file changes before its replica's entry is durable"},
	EntryCheckpoint: {"EntryCheckpoint", "the journal frees an entry that the database lacks"},
	EntryReplay:     {"EntryReplay", "a start ignores the entries in the journal"},
	EntryOnce:       {"EntryOnce", "a start applies an entry again that a later transaction has undone"},
	EntryLost:       {"EntryLost", "a replica counts as clean although the journal with its entry is lost"},
	EntryCopy:       {"EntryCopy", "an entry vanishes with the end of the journal, and its replica counts as clean"},
	EntryTorn:       {"EntryTorn", "the end of the journal vanishes with flushed writes, and the replica counts as having them"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
