package trim

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of Trim in docs/internals/rules.md.
const (
	None Rule = iota
	TrimDefer
	TrimCovered
	TrimRecord
	TrimCheckpoint
	TrimReplay
	TrimPunch
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:           {"none", "all rules are kept"},
	TrimDefer:      {"TrimDefer", "a checksum replaces the code Zeros in the file before its data is durable"},
	TrimCovered:    {"TrimCovered", "a sync stores the checksum of data that was written after it began"},
	TrimRecord:     {"TrimRecord", "a write with a deferred checksum is answered while its record is only in memory"},
	TrimCheckpoint: {"TrimCheckpoint", "a record leaves the journal before its deferred checksum is durable"},
	TrimReplay:     {"TrimReplay", "records are replayed before they are durable"},
	TrimPunch:      {"TrimPunch", "discarded data is punched before the code Zeros is durable"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
