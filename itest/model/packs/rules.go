package packs

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, parts of R24 in docs/internals/rules.md. A name that package rules also has means the
// same there.
const (
	None Rule = iota
	PackClean
	PackSeal
	PackMembers
	PackLayers
	PackAlone
	PackCombine
	PackDurable
	PackCommit
	PackRetire
	PackUnseal
	PackPull
	PackIndex
	PackPartial
	PackHides
	PackWritten
	PackActive
	PackFound
	PackHeard
	PackEqual
	PackWatch
	PackSync
	FillAbsent
	FillOrder
	FillSync
	FillMerged
	FillPack
	FillLayers
	FillSalvage
	PackSame
	R12verify
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:        {"none", "all rules are kept"},
	PackClean:   {"PackClean", "a replica is sealed while it is in the activity log"},
	PackSeal:    {"PackSeal", "a replica adopts a pack although it has changed since its seal"},
	PackMembers: {"PackMembers", "a pack is written before all members are sealed"},
	PackLayers:  {"PackLayers", "a replica with blocks above the pack's layers is sealed"},
	PackAlone:   {"PackAlone", "a job installs its pack after a later job of the chunk has begun"},
	PackCombine: {"PackCombine", "a new pack omits the blocks of the previous one"},
	PackDurable: {"PackDurable", "a pack is installed before its shards are synced"},
	PackCommit:  {"PackCommit", "a pack is adopted before it is installed"},
	PackRetire:  {"PackRetire", "a pack is released while a member uses it"},
	PackUnseal:  {"PackUnseal", "a replica keeps its seal after it has reported its pack"},
	PackPull:    {"PackPull", "the target of a rebuild does not take over its source's pack"},
	PackIndex:   {"PackIndex", "a pull reads an upper layer as empty from a pack whose index is lost"},
	PackPartial: {"PackPartial", "a write to a part of a block ignores the rest in the pack"},
	PackHides:   {"PackHides", "a torn first write above a pack is not undone"},
	PackWritten: {"PackWritten", "the holder reads a block from the shards after it has written it"},
	PackActive:  {"PackActive", "a new view of the holder omits the writes in flight"},
	PackFound:   {"PackFound", "recovered metadata does not adopt the packs that replicas use"},
	PackHeard:   {"PackHeard", "recovered metadata does not learn of layers that only packs have"},
	PackEqual:   {"PackEqual", "the leader takes a replica out of the activity log although the members differ"},
	PackWatch:   {"PackWatch", "a replica leaves the activity log although it was written after the survey"},
	PackSync:    {"PackSync", "a replica leaves the activity log without a sync"},
	FillAbsent:  {"FillAbsent", "unpacking overwrites blocks that the replica has"},
	FillOrder:   {"FillOrder", "unpacking begins with the lowest layer"},
	FillSync:    {"FillSync", "unpacking does not sync the layers that it has filled"},
	FillMerged:  {"FillMerged", "unpacking overlooks blocks in a layer that is gone, but not merged yet"},
	FillPack:    {"FillPack", "unpacking continues after the replica has adopted another pack"},
	FillLayers:  {"FillLayers", "an order to unpack is carried out although the pack has higher layers"},
	FillSalvage: {"FillSalvage", "a member gives up the blocks of a lost pack although another member does not use that pack"},
	PackSame:    {"PackSame", "a pack is installed although the members differ"},
	R12verify:   {"R12verify", "a surplus replica is removed although the one that stays is damaged"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
