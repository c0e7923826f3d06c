package packs

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, which docs/internals/packs.md explains.
const (
	None Rule = iota
	PackSeal
	PackVersion
	PackCombine
	PackLayers
	PackDurable
	PackVerify
	PackCommit
	PackRecord
	PackOnce
	PackSweep
	PackRetire
	PackMissing
	PackGone
	PackForget
	PackClients
	PackReconcile
	PackPrepare
	PackPull
	PackLost
	PackFound
	PackResume
	FillAbsent
	FillSpan
	FillOrder
	FillSync
	FillVersion
	FillAll
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:          {"none", "all rules are kept"},
	PackSeal:      {"PackSeal", "the holder writes under a sealed version"},
	PackVersion:   {"PackVersion", "a replica is packed before it has the sealed version"},
	PackCombine:   {"PackCombine", "a new pack omits the blocks of the previous one"},
	PackLayers:    {"PackLayers", "a pack keeps only what the top layer shows"},
	PackDurable:   {"PackDurable", "a pack is installed before its shards are synced"},
	PackVerify:    {"PackVerify", "a pack is installed without being decoded and compared"},
	PackCommit:    {"PackCommit", "a pack is installed although its seal has ended"},
	PackRecord:    {"PackRecord", "a replica is emptied before it has recorded its new version and pack"},
	PackOnce:      {"PackOnce", "a replica is emptied by every bump that names a pack"},
	PackSweep:     {"PackSweep", "a pack is removed while its seal lasts"},
	PackRetire:    {"PackRetire", "a pack is removed while a member still overlays it"},
	PackMissing:   {"PackMissing", "a pack that was removed reads as empty"},
	PackGone:      {"PackGone", "a pack serves reads of a layer that was merged before it was made"},
	PackForget:    {"PackForget", "the holder remembers absent blocks when the chunk's pack changes"},
	PackClients:   {"PackClients", "a client that does not know packs gets the map of a sealed or packed chunk"},
	PackReconcile: {"PackReconcile", "reconciliation makes a block absent although the pack has it"},
	PackPrepare:   {"PackPrepare", "the target of a rebuild does not record the chunk's pack"},
	PackPull:      {"PackPull", "the target of a rebuild keeps old blocks that its source lacks"},
	PackLost:      {"PackLost", "a recreated chunk has lost blocks only in its lowest layer"},
	PackFound:     {"PackFound", "recovered metadata keeps its own pack although the replicas are newer"},
	PackResume:    {"PackResume", "recovered metadata keeps a seal"},
	FillAbsent:    {"FillAbsent", "unpacking overwrites blocks that the replica has"},
	FillSpan:      {"FillSpan", "unpacking overlooks blocks in a layer that is gone, but not merged yet"},
	FillOrder:     {"FillOrder", "unpacking fills a layer before the layer above it is durable"},
	FillSync:      {"FillSync", "a replica reports that it is filled before it has synced"},
	FillVersion:   {"FillVersion", "unpacking continues after the replica's version has changed"},
	FillAll:       {"FillAll", "a pack is released before every member is filled"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
