// Package rules names the rules that keep data safe (docs/internals/rules.md), so that a test
// can switch one off in a running system and check that something notices.
//
// Only a test program can switch rules off. In any other, Has is false whatever the set.
//
// Code that keeps a rule gets a Set when it is created, and asks it at the point where the rule
// decides.
package rules

// The rules, or the parts of them that can be switched off separately.
var (
	R1           = define("R1")           // a holder stops when its lease has not been renewed
	R1leader     = define("R1leader")     // a new leader counts every lease as just renewed
	R1node       = define("R1node")       // a holder stops with the lease of its node
	R2version    = define("R2version")    // a chunk server refuses requests with another version than the chunk's
	R2session    = define("R2session")    // a chunk server applies no request of an older session once a new one has begun
	R2resend     = define("R2resend")     // a client sends unanswered requests again
	R3           = define("R3")           // overlapping requests are not in flight together
	R4commit     = define("R4commit")     // the drop of a failed replica is committed before the writes that it missed are acknowledged
	R4acks       = define("R4acks")       // an acknowledgement counts only for the version at which it was given
	R4lastgood   = define("R4lastgood")   // a replica is dropped only if another good one is up
	R5fence      = define("R5fence")      // a new holder fences every server before it serves
	R5perchunk   = define("R5perchunk")   // a server that cannot be fenced is dropped, never skipped
	R5reconcile  = define("R5reconcile")  // open chunks are made equal before they are used
	R5open       = define("R5open")       // a chunk stays in the activity log while something of it is in flight anywhere
	R6unverified = define("R6unverified") // a replica that was open at an unclean end serves nothing before it is cleared
	R6stale      = define("R6stale")      // a replica that is no member is durably stale
	R6confirm    = define("R6confirm")    // an unverified replica is not dropped for the sake of one that is down
	R6trial      = define("R6trial")      // members that are down leave a crashed chunk only if another one has a good or corroborated copy of every block
	R6keep       = define("R6keep")       // an unverified member catches up in place if the chunk would be left with too few copies
	R6compare    = define("R6compare")    // it serves again only when it has every block of a sound member
	R6prefer     = define("R6prefer")     // the source is a replica whose operating system has not failed, if there is one
	R6folder     = define("R6folder")     // a folder is its server's only if it was admitted last, and misses nothing that it had
	R6revert     = define("R6revert")     // a chunk server that was set back while it ran serves no new client
	R7prepare    = define("R7prepare")    // the target prepares before it is committed as syncing
	R7bump       = define("R7bump")       // all in-sync replicas are bumped before the target pulls
	R7keep       = define("R7keep")       // a member that is down stays until it is replaced, if the chunk has a single other copy
	R7fresh      = define("R7fresh")      // a pull never overwrites newer writes
	R7lease      = define("R7lease")      // a new lease ends rebuilds
	R7open       = define("R7open")       // a rebuilt replica is in the activity log, since writes to it may still be in flight
	R7clean      = define("R7clean")      // it leaves the log by itself only if its source is clean and no client has written to it
	R8           = define("R8")           // a failed sync ends the replica
	R9           = define("R9")           // a flush goes to every replica that took a write since the last
	R9loss       = define("R9loss")       // a flush fails if a write that it covers may have been lost
	R9early      = define("R9early")      // an unverified replica lets a flush pass only once it is synced, or its loss is recorded
	R9absent     = define("R9absent")     // a flush skips an unreachable server only if no chunk there has unflushed writes
	R10          = define("R10")          // a replica whose data do not verify is reported and dropped
	R10keep      = define("R10keep")      // a corrupt member is repaired in place, if the chunk has a single other copy
	R10former    = define("R10former")    // a former member's block repairs a corrupt one only if it is proven to be current
	R10lost      = define("R10lost")      // a block is given up only when no server is left that may have a good copy
	R12          = define("R12")          // a replica is removed only after the metadata servers have removed its record
	Atomic       = define("Atomic")       // an atomic write is in the journal as a whole before any of its blocks changes
	R11wait      = define("R11wait")      // nothing is in flight when a file gets a new layer
	R11flush     = define("R11flush")     // a snapshot can be read only when it is on stable storage
	R11loss      = define("R11loss")      // and is given up if some of its data may have been lost before
	R11belong    = define("R11belong")    // a file with the number of a merged layer is read as a part of the next layer
	R13hold      = define("R13hold")      // nothing is deleted or merged until the result of mds-recover is accepted
	R14          = define("R14")          // a metadata server that may have lost commits neither leads nor votes, and no chunk server follows it
	CacheWrite   = define("CacheWrite")   // a write invalidates its range in the read cache
	CacheEpoch   = define("CacheEpoch")   // the read cache keeps a volume's blocks only if nobody else has held the volume since
	NVMeOrder    = define("NVMeOrder")    // a write waits for the overlapping writes of its host
	NVMeClosed   = define("NVMeClosed")   // a write on a connection that the host has closed is dropped
	NVMeExpire   = define("NVMeExpire")   // and so is one after the keep-alive timeout
	R16hold      = define("R16hold")      // a node stops serving when its lease has not been renewed
	R16begin     = define("R16begin")     // a new leader counts every node as just heard
	R17lifetime  = define("R17lifetime")  // the kernel removes an address with the node's lease
	R17left      = define("R17left")      // a restarted daemon knows what the one before has left on the host
	R18compare   = define("R18compare")   // a writer that has lost its lease continues only if no other client has written
	Jbypass      = define("Jbypass")      // a write does not bypass the journal while that has a record of its block
	Jflush       = define("Jflush")       // a flush syncs the files with writes that have bypassed the journal
	R19admit     = define("R19admit")     // a detached host gets neither the lease nor the holder's address
	R19fence     = define("R19fence")     // a detachment waits until the chunk servers refuse the host's epoch
	R19confirm   = define("R19confirm")   // a detachment waits until the holder has stopped the host's forwarded requests
	R20session   = define("R20session")   // a new forwarding session waits until the old one has stopped and drained
	R20abandon   = define("R20abandon")   // a write is not forwarded once its client has given up on it
	R20replace   = define("R20replace")   // a replaced connection ends at every front end
	R20doubt     = define("R20doubt")     // a front end that was cut off while others wrote doubts that its clients still wait
	CopyZeros    = define("CopyZeros")    // a copy of a snapshot records zeros where its base has data
	CopyHolders  = define("CopyHolders")  // no levels are replaced below a holder that cannot follow
	CopyReaders  = define("CopyReaders")  // a compaction keeps the blocks that any snapshot still reads
	CopyDeleted  = define("CopyDeleted")  // the reader of a deleted snapshot does not follow to a copy
	R23merge     = define("R23merge")     // a merge moves a block even if both layers have the same checksum for it
	R23resync    = define("R23resync")    // a rebuild compares blocks with equal checksums by their content
	R23reconcile = define("R23reconcile") // and so does a client that reconciles replicas
	R23changed   = define("R23changed")   // a resync skips that only where neither replica has changed since both were clean
	R22quiet     = define("R22quiet")     // replicas count as diverged only if they differ while no write is in flight
	R22keep      = define("R22keep")      // saved versions outlast a rebuild that makes the replicas agree
	Jentry       = define("Jentry")       // a start reads the journal's entries before it takes a replica for clean
	Jcreate      = define("Jcreate")      // nothing relies on the sync of a file that is still marked as provisional

	FormerMask = define("FormerMask") // a salvaged replica shows lost blocks in the layers that it lacks writes of

	// The rules of packs (R24), and those that came with them.

	PackClean    = define("PackClean")    // only a clean replica is sealed
	PackSeal     = define("PackSeal")     // a replica is emptied only if it has not changed since its seal
	PackLayers   = define("PackLayers")   // a replica with blocks above the pack's layers is not sealed
	PackDurable  = define("PackDurable")  // all shards are synced before the pack is installed
	PackRetire   = define("PackRetire")   // a pack stays while any member uses it
	PackPull     = define("PackPull")     // the target of a rebuild takes over its source's pack
	PackPartial  = define("PackPartial")  // a write to a part of a block takes the rest from the pack
	PackHides    = define("PackHides")    // a torn first write above a pack is undone, as above a snapshot
	PackWritten  = define("PackWritten")  // a client does not read a block from the pack after it has written it
	FillAbsent   = define("FillAbsent")   // unpacking fills only absent blocks
	FillOrder    = define("FillOrder")    // from the top layer down
	FillSync     = define("FillSync")     // and syncs them before the replica gives up the pack
	FillSalvage  = define("FillSalvage")  // blocks are given up only if no member has them
	PackHeard    = define("PackHeard")    // a replica reports the layers of its pack
	PackEqual    = define("PackEqual")    // the leader takes replicas out of the activity log only if they are equal
	PackMembers  = define("PackMembers")  // all members are sealed before the pack is written
	PackCombine  = define("PackCombine")  // a pack includes the blocks of the previous one
	PackVerify   = define("PackVerify")   // the shards are read back before the pack is installed
	PackCommit   = define("PackCommit")   // a pack is adopted only after it is installed
	PackUnseal   = define("PackUnseal")   // a survey cancels a seal
	PackWatch    = define("PackWatch")    // a replica stays in the activity log if it was written since the survey
	PackActive   = define("PackActive")   // a new view of a pack counts the writes in flight
	PackFound    = define("PackFound")    // recovered metadata adopts the packs that replicas name
	ShardFound   = define("ShardFound")   // and the shards that servers have
	ShardDurable = define("ShardDurable") // a rebuilt shard is synced before it is committed
	ShardRelease = define("ShardRelease") // the old copy of a shard is removed only after the commit
	ShardLost    = define("ShardLost")    // a shard on a server that is down does not count as lost
	PackAlone    = define("PackAlone")    // a chunk has one conversion at a time
	PackSync     = define("PackSync")     // a quiet replica syncs before it leaves the activity log
	PackGone     = define("PackGone")     // a pack refuses reads of a snapshot that was deleted before it was made
	PackIndex    = define("PackIndex")    // a read of any layer fails if the pack has lost its index
	FillMerged   = define("FillMerged")   // unpacking waits for the merge of a deleted snapshot
	FillPack     = define("FillPack")     // unpacking stops when the replica adopts another pack
	FillLayers   = define("FillLayers")   // an order to unpack must reach the top layer of the pack
	FillVersion  = define("FillVersion")  // unpacking stops when the replica's version changes
	ShardVerify  = define("ShardVerify")  // a rebuilt shard has the digest of the original
	ShardDomain  = define("ShardDomain")  // a commit checks the failure domains of the shards
	ShardName    = define("ShardName")    // each copy of a shard has its own name
	ShardSweep   = define("ShardSweep")   // a copy is not swept while its job can commit it
	PackSame     = define("PackSame")     // a pack is installed only if all members have its content
	R23pack      = define("R23pack")      // a write above a pack may have kept the block's checksum
	R12verify    = define("R12verify")    // a surplus replica is removed only after one that stays was verified
	ShardKeep    = define("ShardKeep")    // a pack outlives the replicas of its chunk
)
