package shards

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R24 in docs/internals/rules.md.
const (
	None Rule = iota
	ShardDurable
	ShardVerify
	ShardDomain
	ShardRelease
	ShardName
	ShardSweep
	ShardFound
	ShardLost
	ShardKeep
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:         {"none", "all rules are kept"},
	ShardDurable: {"ShardDurable", "a new shard is committed before it is synced"},
	ShardVerify:  {"ShardVerify", "a new shard is committed without a comparison with its digest"},
	ShardDomain:  {"ShardDomain", "the failure domains are checked only when a move is planned"},
	ShardRelease: {"ShardRelease", "the old shard is removed before the new one is committed"},
	ShardName:    {"ShardName", "an order to remove a shard also removes a later copy on that server"},
	ShardSweep:   {"ShardSweep", "a copy is removed while its job can still commit it"},
	ShardFound:   {"ShardFound", "recovered metadata keeps its own list of shards"},
	ShardLost:    {"ShardLost", "a pack is declared lost while a server with a shard is only offline"},
	ShardKeep:    {"ShardKeep", "a pack is released because the replicas that used it are lost"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
