// Package rules names the rules that keep data safe (docs/internals/rules.md), one bit each, so
// that a test can switch one off in a running system and check that something notices.
//
// Only a build with the tag plantedbugs can switch rules off: the simulator's, and that of tests
// which prove that a rule is needed. In any other build Has is constantly false, whatever the set,
// so the compiler removes the code for a missing rule.
//
// Code that keeps a rule gets a Set when it is created, and asks it at the point where the rule
// decides.
package rules

import "math/bits"

// Set is a set of rules that are switched off. The zero value keeps all rules.
type Set uint64

// The rules, or the parts of them that can be switched off separately.
const (
	R1           Set = 1 << iota // a holder stops when its lease has not been renewed
	R1leader                     // a new leader counts every lease as just renewed
	R1node                       // a holder stops with the lease of its node
	R2version                    // a chunk server refuses requests with another version than the chunk's
	R2session                    // a chunk server applies no request of an older session once a new one has begun
	R2resend                     // a client sends unanswered requests again
	R3                           // overlapping requests are not in flight together
	R4commit                     // the drop of a failed replica is committed before the writes that it missed are acknowledged
	R4acks                       // an acknowledgement counts only for the version at which it was given
	R4lastgood                   // a replica is dropped only if another good one is up
	R5fence                      // a new holder fences every server before it serves
	R5perchunk                   // a server that cannot be fenced is dropped, never skipped
	R5reconcile                  // open chunks are made equal before they are used
	R5open                       // a chunk stays in the activity log while something of it is in flight anywhere
	R6unverified                 // a replica that was open at an unclean end serves nothing before it is cleared
	R6stale                      // a replica that is no member is durably stale
	R6confirm                    // unverified replicas are not resolved while other replicas are down
	R6prefer                     // the source is a replica whose operating system has not failed, if there is one
	R6folder                     // a folder is its server's only if it was admitted last, and misses nothing that it had
	R6revert                     // a chunk server that was set back while it ran serves no new client
	R7prepare                    // the target prepares before it is committed as syncing
	R7bump                       // all in-sync replicas are bumped before the target pulls
	R7fresh                      // a pull never overwrites newer writes
	R7lease                      // a new lease ends rebuilds
	R7open                       // a rebuilt replica is in the activity log, since writes to it may still be in flight
	R8                           // a failed sync ends the replica
	R9                           // a flush goes to every replica that took a write since the last
	R9loss                       // a flush fails if a write that it covers may have been lost
	R10                          // a replica whose data do not verify is reported and dropped
	R10lost                      // a block is given up only when no server is left that may have a good copy
	R12                          // a replica is removed only after the metadata servers have removed its record
	Atomic                       // an atomic write is in the journal as a whole before any of its blocks changes
	R11wait                      // nothing is in flight when a file gets a new layer
	R11flush                     // a snapshot can be read only when it is on stable storage
	R11loss                      // and is given up if some of its data may have been lost before
	R14                          // a metadata server that may have forgotten committed changes neither leads nor votes, and no chunk server follows such a leader
	CacheWrite                   // a write invalidates its range in the read cache
	CacheEpoch                   // the read cache keeps a volume's blocks only if nobody else has held the volume since
	R16hold                      // a node stops serving when its lease has not been renewed
	R16begin                     // a new leader counts every node as just heard
	R17lifetime                  // the kernel removes an address with the node's lease
	R17left                      // a restarted daemon knows what the one before has left on the host
	R18compare                   // a writer that has lost its lease continues only if no other client has written
	Jbypass                      // a write does not bypass the journal while that has a record of its block
	Jflush                       // a flush syncs the files with writes that have bypassed the journal
	R19admit                     // a detached host gets neither the lease nor the holder's address
	R19fence                     // a detachment waits until the chunk servers refuse the host's epoch
	R19confirm                   // a detachment waits until the holder has stopped the host's forwarded requests
	R20session                   // a new forwarding session waits until the old one has stopped and drained
	R20abandon                   // a write is not forwarded once its client has given up on it
	R20replace                   // a replaced connection ends at every front end
	R20doubt                     // a front end that was cut off while others wrote doubts that its clients still wait
	CopyZeros                    // a copy of a snapshot records zeros where its base has data
	CopyHolders                  // no levels are replaced below a holder that cannot follow
	CopyReaders                  // a compaction keeps the blocks that any snapshot still reads
	CopyDeleted                  // the reader of a deleted snapshot does not follow to a copy
	R23merge                     // a merge moves a block even if both layers have the same checksum for it
	R23resync                    // a rebuild compares blocks with equal checksums by their content
	R23reconcile                 // and so does a client that reconciles replicas
	R22quiet                     // replicas count as diverged only if they differ while no write is in flight
	R22keep                      // saved versions outlast a rebuild that makes the replicas agree
	Jcreate                      // nothing relies on the sync of a file that is still marked as provisional
	end
)

// The first word of rules is full. The rules of packs (R24) share its last bit, so a Set has either
// rules from above or rules from here.
const (
	PackClean    Set = secondWord | 1<<iota // only a clean replica is sealed
	PackSeal                                // a replica is emptied only if it has not changed since its seal
	PackLayers                              // a replica with blocks above the pack's layers is not sealed
	PackDurable                             // all shards are synced before the pack is installed
	PackRetire                              // a pack stays while any member uses it
	PackPull                                // the target of a rebuild takes over its source's pack
	PackPartial                             // a write to a part of a block takes the rest from the pack
	PackHides                               // a torn first write above a pack is undone, as above a snapshot
	PackWritten                             // a client does not read a block from the pack after it has written it
	FillAbsent                              // unpacking fills only absent blocks
	FillOrder                               // from the top layer down
	FillSync                                // and syncs them before the replica gives up the pack
	FillSalvage                             // blocks are given up only if no member has them
	PackHeard                               // a replica reports the layers of its pack
	PackEqual                               // the leader takes replicas out of the activity log only if they are equal
	PackMembers                             // all members are sealed before the pack is written
	PackCombine                             // a pack includes the blocks of the previous one
	PackVerify                              // the shards are read back before the pack is installed
	PackCommit                              // a pack is adopted only after it is installed
	PackUnseal                              // a survey cancels a seal
	PackWatch                               // a replica stays in the activity log if it was written since the survey
	PackActive                              // a new view of a pack counts the writes in flight
	PackFound                               // recovered metadata adopts the packs that replicas name
	ShardFound                              // and the shards that servers have
	ShardDurable                            // a rebuilt shard is synced before it is committed
	ShardRelease                            // the old copy of a shard is removed only after the commit
	ShardLost                               // a shard on a server that is down does not count as lost
	PackAlone                               // a chunk has one conversion at a time
	PackSync                                // a quiet replica syncs before it leaves the activity log
	PackGone                                // a pack refuses reads of a snapshot that was deleted before it was made
	PackIndex                               // a read of any layer fails if the pack has lost its index
	FillMerged                              // unpacking waits for the merge of a deleted snapshot
	FillPack                                // unpacking stops when the replica adopts another pack
	FillLayers                              // an order to unpack must reach the top layer of the pack
	FillVersion                             // unpacking stops when the replica's version changes
	ShardVerify                             // a rebuilt shard has the digest of the original
	ShardDomain                             // a commit checks the failure domains of the shards
	ShardName                               // each copy of a shard has its own name
	ShardSweep                              // a copy is not swept while its job can commit it
	PackSame                                // a pack is installed only if all members have its content
	R23pack                                 // a write above a pack may have kept the block's checksum
	R12verify                               // a surplus replica is removed only after one that stays was verified
	ShardKeep                               // a pack outlives the replicas of its chunk
	endOfPacks

	secondWord Set = 1 << 63
)

var packNames = [...]string{"PackClean", "PackSeal", "PackLayers", "PackDurable", "PackRetire", "PackPull", "PackPartial", "PackHides",
	"PackWritten", "FillAbsent", "FillOrder", "FillSync", "FillSalvage", "PackHeard", "PackEqual", "PackMembers", "PackCombine", "PackVerify", "PackCommit",
	"PackUnseal", "PackWatch", "PackActive", "PackFound", "ShardFound", "ShardDurable", "ShardRelease", "ShardLost",
	"PackAlone", "PackSync", "PackGone", "PackIndex", "FillMerged", "FillPack", "FillLayers", "FillVersion",
	"ShardVerify", "ShardDomain", "ShardName", "ShardSweep", "PackSame", "R23pack", "R12verify", "ShardKeep"}

var names = [...]string{"R1", "R1leader", "R1node", "R2version", "R2session", "R2resend", "R3", "R4commit", "R4acks", "R4lastgood", "R5fence",
	"R5perchunk", "R5reconcile", "R5open", "R6unverified", "R6stale", "R6confirm", "R6prefer", "R6folder", "R6revert", "R7prepare", "R7bump", "R7fresh", "R7lease",
	"R7open", "R8", "R9", "R9loss", "R10", "R10lost", "R12", "Atomic", "R11wait", "R11flush", "R11loss", "R14", "CacheWrite", "CacheEpoch",
	"R16hold", "R16begin", "R17lifetime", "R17left", "R18compare", "Jbypass", "Jflush",
	"R19admit", "R19fence", "R19confirm", "R20session", "R20abandon", "R20replace", "R20doubt", "CopyZeros", "CopyHolders", "CopyReaders", "CopyDeleted",
	"R23merge", "R23resync", "R23reconcile", "R22quiet", "R22keep", "Jcreate"}

// Has tells whether a rule is switched off.
func (s Set) Has(rule Set) bool {
	return CanLeaveOut && (s^rule)&secondWord == 0 && s&rule&^secondWord != 0
}

// All returns every rule, in order.
func All() (all []Set) {
	for r := Set(1); r < end; r <<= 1 {
		all = append(all, r)
	}
	for r := Set(1); secondWord|r < endOfPacks; r <<= 1 {
		all = append(all, secondWord|r)
	}
	return all
}

// String is the name of the rule, or of the first of several; empty if there is none.
func (s Set) String() string {
	names := names[:]
	if s&secondWord != 0 {
		names = packNames[:]
	}
	if i := bits.TrailingZeros64(uint64(s)); i < len(names) {
		return names[i]
	}
	return ""
}
