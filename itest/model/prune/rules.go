package prune

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of Prune in docs/internals/rules.md.
const (
	None Rule = iota
	PrunePin
	PruneVerify
	PrunePacks
	PruneTrash
	PruneLock
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:        {"none", "all rules are kept"},
	PrunePin:    {"PrunePin", "a backup's pin does not name the data that it reuses"},
	PruneVerify: {"PruneVerify", "a backup reuses data without checking that it is still retained"},
	PrunePacks:  {"PrunePacks", "a prune lists the packs after the roots"},
	PruneTrash:  {"PruneTrash", "a prune lists the trash before the backups"},
	PruneLock:   {"PruneLock", "a prune removes pins while another lists the roots"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
