package sim

import (
	"maps"
	"testing"
	"time"

	"pstorage/itest/harness/effort"
	"pstorage/meta/rules"
)

// A planted bug is a rule that is left out of the real code. A script creates the situation that
// the rule is for. The same checks as in every run must then find the bug (planted_test.go).
type planted struct {
	rule   rules.Set
	bug    string
	script func(*stage)
}

// bugs are the planted bugs. covered are the rules without which the system as a whole still keeps
// its promises.
var bugs = []planted{
	{rules.R1, "a holder goes on when its lease has not been renewed", outlived(false)},
	{rules.R1leader, "a new leader takes every lease for expired", outlived(true)},
	{rules.R1node, "a holder goes on when its node has lost its lease", silentNode},
	{rules.R2version, "chunk servers take requests of any version", unaware},
	{rules.R2session, "an older session of a client goes on", duplicates},
	{rules.R2resend, "a write that was not answered counts as done", unanswered},
	{rules.R3, "overlapping requests are in flight together", overlapping},
	{rules.R4commit, "what a failed replica missed is acknowledged before it is dropped", missed},
	{rules.R4acks, "an acknowledgement of an older membership counts", cameBack},
	{rules.R4lastgood, "the last good replica is dropped", lastGood},
	{rules.R5fence, "a new holder fences nobody", lateWrites},
	{rules.R5perchunk, "servers that cannot be fenced are passed over", passedOver},
	{rules.R5reconcile, "open chunks are used as they are", halfWritten},
	{rules.R5open, "a chunk that is synced leaves the activity log, whatever is in flight elsewhere", cleanTooEarly},
	{rules.R6unverified, "what was open at an unclean end is served at once", unverifiedReplica},
	{rules.R6confirm, "an unverified replica goes for the sake of one that is down", confirmed},
	{rules.R6trial, "a member that is down leaves although it has the only good copy of a block", onlyGoodCopyIsAbsent},
	{rules.R6keep, "a crashed chunk keeps only its source", afterPowerCut.sweep(layout{2, 1, false}, 6, 3, diskDies)},
	{rules.R6compare, "a member that has lost writes serves them as current beside the source", olderBesideSource},
	{rules.R6prefer, "any unverified replica becomes the source", preferred},
	{rules.R6folder, "a chunk server's folder is believed whatever it lacks", setBack},
	{rules.R6revert, "a chunk server goes on serving when its machine was set back with its memory", reverted(afterRevert["a new client opens the volume"])},
	{rules.FormerMask, "an outdated replica is served as current once the others are dropped", withFilled(salvagedAfterLoss)},
	{rules.R7prepare, "a target becomes syncing before it has prepared", overtaken}, // an assertion of the target's session finds it
	{rules.R7bump, "nobody is bumped before the target pulls", unaware},             // no source serves it then (R2version): it never becomes whole
	{rules.R7keep, "an offline member is dropped before it is replaced", afterOutage.sweep(layout{2, 1, true}, afterTheEnd, 1, diskDies)},
	{rules.R7fresh, "a pull overwrites what the writer wrote", overtaken},
	{rules.R7open, "a rebuilt replica is not in the activity log", unfinished},
	{rules.R7clean, "the copy of an open replica leaves the activity log", unfinished},
	{rules.R23merge, "a merge drops a block that has the checksum of the one below", mergedCollision},
	{rules.R23resync, "a resync skips blocks that have the source's checksum", missedCollision},
	{rules.R23changed, "a source does not record the writes that a clean replica misses", missedWhileClean},
	{rules.R23reconcile, "a new holder compares only checksums", halfWrittenCollision},
	{rules.R8, "a sync that failed is repeated and believed", failedSync},
	{rules.R9, "a flush reaches nobody", flushed},
	{rules.R9absent, "a flush skips an absent server that has unflushed writes", flushedWithoutOne},
	{rules.R9early, "a flush passes an unverified replica that lacks the writes", flushedBeforeVerification(true, false)},
	{rules.R9loss, "a flush succeeds whose writes are lost", unreported},
	{rules.R10, "a replica that does not verify is kept", rotten},
	{rules.R10keep, "a corrupt member is dropped beside a single other one", afterRot.sweep(layout{2, 1, true}, afterTheEnd, 1, diskDies)},
	{rules.R10former, "a corrupt block is repaired with an older version from a former member", outdatedFormerMember},
	{rules.R10lost, "a block is given up while a server is away that may have a good copy", awaited},
	{rules.Jbypass, "a write bypasses the journal although that has a record of its blocks", bypassedOver},
	{rules.Jflush, "a flush syncs only the journal", bypassedAlone},
	{rules.Jcreate, "a flush relies on a file that the next start creates again", bypassedAlone},
	{rules.Jentry, "a start ignores the activity entries that only the journal has", flushedWhenIdle},
	{rules.Atomic, "an atomic write is done block by block", halfDone},
	{rules.R11wait, "a snapshot is taken while writes are in flight", snapshotInFlight},
	{rules.R11flush, "a snapshot is read before it is on stable storage", unflushedSnapshot},
	{rules.R11loss, "a snapshot is read although something of it was lost", lostSnapshot},
	{rules.R11belong, "a rebuild omits the file of a deleted snapshot", rebuiltFromInheritedFile},
	{rules.R13hold, "data is deleted before the result of mds-recover is accepted", withReview(heldUntilAccepted)},
	{rules.R14, "metadata servers that have forgotten a volume's chunks elect a leader", forgotten},
	{rules.CacheWrite, "a write leaves the old block in the read cache", cachedAndWritten},
	{rules.CacheEpoch, "the read cache keeps its blocks although another host has held the volume", cachedAndWrittenElsewhere},
	{rules.R12, "a replica is removed before the metadata servers have forgotten it", superfluous},
	{rules.R16hold, "a node serves on when its lease has not been renewed", cutOffNode(false)},
	{rules.R16begin, "a new leader takes every node for dead", cutOffNode(true)},
	{rules.R17lifetime, "the kernel keeps an address longer than the node's lease lasts", hangingNode},
	{rules.R17left, "a restarted daemon knows nothing of the address that is left", restartedNode},
	{rules.R18compare, "a writer continues after another mount has written", overtakenWriter(volumeLength)},
	{rules.R19admit, "a detached host opens the volume again", reconnects},
	{rules.R19fence, "a detachment returns when the holder's lease has expired", pausedHolder},
	{rules.R19confirm, "a detachment returns before the holder knows of it", unawareHolder},
	{rules.R20session, "a replaced forwarding session continues", restartedForwarder},
	{rules.R20abandon, "the write of a closed connection is sent again", pathFailure{closes: true, after: 15 * time.Second}.run},
	{rules.R20replace, "a replaced connection continues at another front end", pathFailure{replaces: true}.run},
	{rules.R20doubt, "a front end that was cut off trusts its clients", pathFailure{after: 15 * time.Second}.run},
	{rules.R22quiet, "a scrub takes writes in flight for a divergence", scrubbedInFlight},
	{rules.R22keep, "a resync settles which version of a diverged block is right", outvoted},
	{rules.CopyZeros, "a copy of a snapshot leaves out zeroed blocks", mergeLevels(func(*lineage) {})},
	{rules.CopyHolders, "levels are replaced below a holder that cannot follow", heldByOldClient},
	{rules.CopyReaders, "a compaction leaves out blocks that a snapshot reads", compactedBelowSnapshot},
	{rules.CopyDeleted, "the reader of a deleted snapshot follows to a compacted level", compactedBelowSnapshot},
	{rules.PackClean, "a chunk is packed while it is being written", withPacks(packedWhileOpen)},
	{rules.PackSeal, "a replica is emptied although it was written since its seal", withPacks(writtenBeforeAdoption)},
	{rules.PackLayers, "a pack lacks the newest layer", withPacks(snapshotBeforeSeal)},
	{rules.PackDurable, "shards are not synced", withPacks(powerCutAfterPacking)},
	{rules.PackRetire, "a pack is released when one replica does not use it", withPacks(adoptedByOne)},
	{rules.PackPull, "a rebuilt replica does not get the pack", withPacks(rebuiltAbovePack)},
	{rules.PackPartial, "a partial write takes the rest of a packed block for zeros", withPacks(partlyWrittenAbovePack)},
	{rules.PackHides, "a torn write after a discard exposes the pack", withPacks(tornAbovePack)},
	{rules.PackWritten, "a holder reads a block from the pack that it has written", withPacks(writtenAfterDirectReads)},
	{rules.FillAbsent, "unpacking overwrites newer blocks", withPacks(unpackedAfterWrites)},
	{rules.FillOrder, "unpacking fills the lowest layer first", withPacks(readWhileUnpacking)},
	{rules.FillSync, "a replica gives up its pack before it is synced", withPacks(powerCutAfterUnpacking)},
	{rules.FillSalvage, "blocks are given up that one replica still has", lostUnderTwo},
	{rules.ShardKeep, "intact shards are deleted with the last replica", withFilled(recoveredAfterLoss)},
	{rules.PackHeard, "recovered metadata misses a layer that only a pack has", withPacks(recoveredBeforeSnapshot)},
	{rules.PackEqual, "replicas that differ are taken out of the activity log", quietAfterHalfWritten},
	{rules.PackSame, "a replica that differs is packed, and the others are emptied", withPacks(packedWhileDiverged)},
	{rules.R23pack, "unpacking hides a half-written block with the old checksum", withPacks(unpackedAfterHalfWrittenCollision)},
	{rules.R12verify, "the only good replica is removed as surplus", surplusBesideRot},
	{rules.PackMembers, "replicas are sealed after the pack is written", withPacks(writtenAfterEncoding)},
	{rules.PackCombine, "a new pack omits the blocks of the previous one", withPacks(repacked)},
	{rules.PackVerify, "shards are not read back", withPacks(damagedWhenSynced)},
	{rules.PackCommit, "a pack is adopted before it is installed", withPacks(adoptedUnderOldLeader)},
	{rules.PackUnseal, "a delayed order adopts a released pack", withPacks(adoptedLate)},
	{rules.PackWatch, "a replica leaves the activity log although it was written after the comparison", halfWrittenAfterComparison},
	{rules.PackActive, "a new view omits a write in flight", withPacks(viewedDuringWrite)},
	{rules.PackFound, "recovered metadata ignores the packs of replicas", withPacks(recoveredBeforeSnapshot)},
	{rules.ShardFound, "recovered metadata ignores the shards of servers", withPacks(recoveredBeforeSnapshot)},
	{rules.ShardDurable, "a rebuilt shard is not synced", withPacks(powerCutAfterShardRebuild)},
	{rules.ShardRelease, "a damaged shard is removed before it is rebuilt", damagedInDifferentPages},
	{rules.ShardLost, "the shards of servers that are down count as lost", withPacks(mostShardsAway)},
	{rules.PackSync, "a quiet replica leaves the activity log without a sync", powerCutAfterComparison},
	{rules.PackIndex, "an upper layer of a pack without an index reads as empty", withPacks(changesWithoutIndex)},
	{rules.FillMerged, "unpacking hides the blocks of a layer that is not merged yet", withPacks(unpackedBeforeMerge)},
	{rules.FillPack, "unpacking continues after the replica has adopted another pack", withPacks(unpackedLate)},
	{rules.FillVersion, "unpacking continues after the replica was dropped and resynced", resyncedWhileUnpacking},
	{rules.ShardVerify, "a rebuilt shard is not read back", damagedWhenRebuilt},
	{rules.ShardDomain, "a shard is committed on the host of another", withPacks(movedDuringShardRebuild)},
	{rules.ShardName, "a new copy of a shard has the name of the damaged one", withPacks(damagedInTurn)},
	{rules.ShardSweep, "shards are swept while their job can still commit them", withPacks(reattachedBeforeInstall)},
}

// covered says what else prevents the damage. itest/model or a unit test shows what each of these
// rules is for, while no script finds anything without it.
var covered = map[rules.Set]string{
	rules.R6stale: "a replica that was dropped has an older version than the chunk (R2version), no new holder asks it, and what was open when it ended stays " +
		"unverified until it is prepared again (R6unverified)",
	rules.R7lease: "a new holder that compares an open chunk writes all of it to the replicas being rebuilt too, and no pull overwrites that (R7fresh); of a " +
		"rebuild that begins later it learns before anything is pulled (R7bump)",
	rules.PackAlone:  "a replica adopts only the pack of its latest seal (PackSeal), and refuses a late seal if its pack has higher layers (PackLayers)",
	rules.PackGone:   "a server records which layers are gone before it adopts or shares a pack, and refuses to read those without asking the pack",
	rules.NVMeOrder:  "the client of a volume keeps overlapping requests in their order (R3)",
	rules.NVMeClosed: "a simulated server reads each command as it arrives, and the end of a connection right after it",
	rules.NVMeExpire: "in virtual time, the keep-alive timer ends a controller before it reads another command",
	rules.FillLayers: "an order to unpack has all layers of the pack that it names, and a replica with another pack refuses it or stops (FillPack)",
}

// more are further situations, besides those of planted bugs, in which nothing may be found.
var more = map[string]func(*stage){"R7lease": tooEarly, "R14 and all votes": forgottenAll,
	"a rebuilt chunk is packed":   withPacks(packedAfterRebuild),
	"a corrupt replica is packed": withPacks(packedWhileCorrupt),
	"a surplus replica differs":   surplusBesideDivergence,
	"PackAlone":                   withPacks(sealedLate),
	"PackGone":                    withPacks(deletedBeforePacking),
	"FillLayers":                  withPacks(unpackedLateBelowSnapshot),
	"codes":                       zeroed, "processes die": unharmed, "a machine is set back": setBackInUse(false),
	"a machine is set back, and another leads": setBackInUse(true), "a block is lost": givenUp,
	"the last sync fails": lastSync, "snapshots": busySnapshots, "a snapshot is torn": tornSnapshot,
	"a holder with a read cache is cut off": cachedAndCutOff, "nodes fail": failingNodes, "clones": cutClone, "clones are flattened": flattenedClone,
	"a writer of a small file is overtaken": overtakenWriter(smallLength),
	"forwarded writes are lost":             lostThroughHolder, "the lease follows a guest": handedOver,
	"failover within a session":               pathFailure{after: 3200 * time.Millisecond}.run,
	"failover to a forwarder":                 pathFailure{after: 15 * time.Second, viaThird: true}.run,
	"failover by name to a forwarder":         pathFailure{replaces: true, viaThird: true}.run,
	"failover, and the holder leaves":         pathFailure{after: 4 * time.Second, holderLeaves: true}.run,
	"failover by name, and the holder leaves": pathFailure{replaces: true, holderLeaves: true}.run,
	"failover while the holder is dead":       failoverWithoutHolder,
	"failover while the holder is stuck":      failoverFromStuckHolder,
	"no failover":                             patientClient,
	"failover after an old loss":              migratedAfterLoss,
	"targets share an address":                sharedAddress, "nodes fail under a shared address": sharedAddressFails}

func TestEachRuleIsPlantedOrCovered(t *testing.T) {
	count := map[rules.Set]int{}
	for _, b := range bugs {
		count[b.rule]++
	}
	for rule := range covered {
		count[rule]++
	}
	for _, rule := range rules.All() {
		if count[rule] != 1 {
			t.Errorf("%v is there %d times", rule, count[rule])
		}
	}
}

// TestScriptsFindNothingWithAllRules runs each script with all rules in force.
func TestScriptsFindNothingWithAllRules(t *testing.T) {
	effort.Slow(t)
	scripts := map[string]func(*stage){}
	for _, b := range bugs {
		scripts[b.rule.String()] = b.script
	}
	maps.Copy(scripts, more)
	for name, script := range scripts {
		t.Run(name, func(t *testing.T) {
			for _, seed := range seeds(t, 1) {
				playWithoutFindings(t, seed, script)
			}
		})
	}
}

// playWithoutFindings runs a script, which must complete without findings.
func playWithoutFindings(t *testing.T, seed uint64, script func(*stage)) {
	r, err := perform(t, seed, 0, script)
	if report(t, seed, r); err != nil {
		t.Errorf("seed %d: the script did not complete: %v", seed, err)
	}
}

// perform runs a script, perhaps with a rule left out. err names the step that failed.
func perform(t *testing.T, seed uint64, left rules.Set, script func(*stage)) (r Result, err error) {
	effort.Slow(t)
	r = Run(t, Options{Seed: seed, LeftOut: left, Brief: true, Script: directed(script, &err)})
	return r, err
}
