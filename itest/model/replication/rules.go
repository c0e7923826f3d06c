package replication

import "pstorage/itest/model/search"

// Rule is a rule that can be left out.
type Rule uint8

// The rules, with their names in docs/internals/rules.md. Those of the journal begin with J.
const (
	None Rule = iota
	R2version
	R2session
	R4commit
	R4acks
	R4lastgood
	R5fence
	R5perchunk
	R5reconcile
	R5open
	R6unverified
	R6stale
	R6confirm
	R6prefer
	R6copy
	R6other
	R6last
	R6salvage
	R6trial
	R6leave
	R6keep
	R6renew
	R6compare
	R7prepare
	R7bump
	R7fresh
	R7lease
	R7open
	R7clean
	R7unwritten
	R7source
	R7takeover
	R8sync
	R9dirty
	R9drop
	R9absent
	R9holder
	R9unverified
	R9early
	R9loss
	R10verify
	R10base
	R10fresh
	R10former
	R10lost
	R11flush
	R11wait
	R11loss
	R11verified
	R12forget
	R12prepare
	R13heard
	R13behind
	R13found
	Jreplay
	Jstale
	Jcheckpoint
	Jcopy
	Jbypass
	Jflush
	ruleCount
)

// about has each rule's name, and what goes wrong without it.
var about = [ruleCount]struct{ name, without string }{
	None:         {"none", "all rules are kept"},
	R2version:    {"R2version", "a chunk server does not compare the version"},
	R2session:    {"R2session", "a new connection of a client to a server does not end what is still in flight on its old one"},
	R4commit:     {"R4commit", "a write is acknowledged although some replica failed, before the MDS has dropped it"},
	R4acks:       {"R4acks", "what a server acknowledged before it left and came back still counts"},
	R4lastgood:   {"R4lastgood", "a replica is dropped although no other in-sync one is up and sound"},
	R5fence:      {"R5fence", "a new holder does not fence the chunk servers: it only takes the MDS's word"},
	R5perchunk:   {"R5perchunk", "a chunk server that does not answer the fence is left in sync"},
	R5reconcile:  {"R5reconcile", "a new holder does not compare the replicas"},
	R5open:       {"R5open", "a chunk leaves the activity log when it is synced, before the holder has said that nothing is in flight"},
	R6unverified: {"R6unverified", "an unverified replica is served like any other"},
	R6stale:      {"R6stale", "a replica that its returning server learns is no longer a member goes on serving"},
	R6confirm:    {"R6confirm", "an unverified replica is dropped for the sake of a replica that is down, and may turn out unverified too"},
	R6prefer:     {"R6prefer", "among unverified replicas the source is any, not one whose operating system lived on"},
	R6copy:       {"R6copy", "a torn block of the source is replaced by the copy of a replica that has lost more than the source"},
	R6other:      {"R6other", "a damaged block of the source is believed although another unverified replica has a copy that verifies"},
	R6last:       {"R6last", "a replica that has lost a file is the source although another member can be"},
	R6salvage:    {"R6salvage", "a source takes the blocks of a member that has lost power, and no loss is recorded"},
	R6trial:      {"R6trial", "members that are down leave a crashed chunk although no other has a good copy of a block"},
	R6leave:      {"R6leave", "a source is cleared while members that are down have not left"},
	R6keep:       {"R6keep", "an unverified member is dropped although that leaves a single copy"},
	R6renew:      {"R6renew", "an unverified member catches up at a version under which it has acknowledged writes"},
	R6compare:    {"R6compare", "an unverified member serves again without taking the blocks in which it differs"},
	R7prepare:    {"R7prepare", "a server is made a syncing replica first, and prepares afterwards"},
	R7bump:       {"R7bump", "the rebuilt replica pulls before all in-sync replicas are bumped to the new version"},
	R7fresh:      {"R7fresh", "the pull overwrites what the writer has written meanwhile"},
	R7lease:      {"R7lease", "a rebuild goes on, or begins, while a new holder has not yet fenced and reconciled"},
	R7open:       {"R7open", "a replica that was rebuilt is not in its server's activity log, though it may hold what the holder has in flight"},
	R7clean:      {"R7clean", "a rebuilt replica leaves the activity log although its source is in it"},
	R7unwritten:  {"R7unwritten", "a rebuilt replica leaves the activity log although a client has written to it"},
	R7source:     {"R7source", "an unverified replica is made the source while a rebuild goes on that may have read what it has lost"},
	R7takeover:   {"R7takeover", "recovery reconciles what a dead holder has left without taking an epoch: nothing of the holder's is fenced off"},
	R8sync:       {"R8sync", "a sync that failed is repeated and believed"},
	R9dirty:      {"R9dirty", "a server counts as flushed once it was asked, whether it has answered or not"},
	R9drop:       {"R9drop", "a flush ends although a server has not answered, before the MDS has dropped it"},
	R9absent:     {"R9absent", "a flush skips a server although the chunk had the writes of an earlier holder"},
	R9holder:     {"R9holder", "a new holder takes servers for flushed that took writes of the holder before it"},
	R9unverified: {"R9unverified", "a server that came back answers a flush while its replica is unverified, and syncs nothing"},
	R9early:      {"R9early", "an unverified replica that has lost power answers a flush before the loss is recorded"},
	R9loss:       {"R9loss", "a holder answers a flush without asking what its replicas have lost with their power"},
	R10verify:    {"R10verify", "a reader does not verify what it reads"},
	R10base:      {"R10base", "a replica with a damaged block is the base of its own rebuild"},
	R10fresh:     {"R10fresh", "a damaged block is replaced by another replica's copy although it was written meanwhile"},
	R10former:    {"R10former", "a damaged block is replaced by what a former replica has, though that is not what it was"},
	R10lost:      {"R10lost", "a damaged block is given up while a server is down that may have a good copy"},
	R11flush:     {"R11flush", "a snapshot is shown before it is flushed"},
	R11wait:      {"R11wait", "a snapshot does not wait for writes in flight"},
	R11loss:      {"R11loss", "a snapshot is shown although what it holds may have been lost before it was flushed"},
	R11verified:  {"R11verified", "after a loss, the flush of a snapshot omits an unverified member that had flushed before"},
	R12forget:    {"R12forget", "a surplus replica is removed first, and the MDS forgets it afterwards"},
	R12prepare:   {"R12prepare", "a sweep goes on although the replica has been prepared again meanwhile"},
	R13heard:     {"R13heard", "restored metadata are used before every server has said what it has"},
	R13behind:    {"R13behind", "a replica that is behind others is a member still when restored metadata are used"},
	R13found:     {"R13found", "a replica that restored metadata do not know is no member, though no other is newer"},
	Jreplay:      {"Jreplay", "a chunk server serves before it has replayed its journal"},
	Jstale:       {"Jstale", "records of before a replica was prepared again, or made the source, are replayed"},
	Jcheckpoint:  {"Jcheckpoint", "journal space is freed before the data files are synced"},
	Jcopy:        {"Jcopy", "what a new holder copies does not go through the journal"},
	Jbypass:      {"Jbypass", "a write bypasses the journal although that has a record of the block"},
	Jflush:       {"Jflush", "a flush syncs only the journal although a write has bypassed it"},
}

func (r Rule) String() string { return about[r].name }

// Without says what goes wrong without the rule.
func (r Rule) Without() string { return about[r].without }

// Rules returns all rules.
func Rules() []Rule { return search.Rules(ruleCount) }

// RuleOf returns the rule with a name.
func RuleOf(name string) (Rule, error) { return search.RuleOf(ruleCount, name) }
