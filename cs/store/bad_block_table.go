package store

// facts is a set of statements about a block that does not match its checksum.
type facts uint32

const (
	// The occasion.
	scrubbing     facts = 1 << iota // the replica is verified; otherwise it is being cleared after a crash (R6)
	killed                          // only the process crashed, so the page cache survived
	inFlight                        // blocks of the layer may have been on their way to the disk
	flushedLayer                    // members that are behind have the layer completely (R6flushed)
	lastOfItsRank                   // Clearing.Last
	lastResort                      // Clearing.LastResort

	// The local block.
	unreadable // the disk returns an error
	blank      // its data is zeros
	hole       // a part of it was never written
	erased     // its table entry is zeroed
	wiped      // blank or erased
	orphan     // it has data, but is absent in the table of a legacy file
	noted      // it is what an interrupted write has stored (writeNotes)
	notedOld   // it is what an interrupted write has replaced, under that write's checksum

	// The answer of the members whose blocks are current.
	memberSilent
	memberMarker
	memberMarkerFits // the marker is a discard, or the local block is blank
	memberCopy
	memberConfirmed // the copy matches the local checksum, or equals the local data

	// The answers of replicas that may have missed writes: members that are behind after a crash,
	// and former members in a scrub.
	otherSilent
	otherMarkerFits
	otherCopy
	otherConfirmed
	otherLikely // confirmed, and not only by a CRC; that is no proof (R23)
	otherProven // it matches the local hash, or matches the CRC and differs from the local data in one short burst

	// The blocks of members that fail their checksums too. Two disks do not damage a block alike.
	invalidEqual    // one equals the local data
	invalidTwin     // it also has the local checksum
	invalidConfirms // the local data matches its checksum
	invalidMatch    // its data matches the local checksum
)

func (f facts) when(holds bool) facts {
	if holds {
		return f
	}
	return 0
}

// remedy is what becomes of a bad block.
type remedy uint8

const (
	leaveCorrupt   remedy = iota // it stays as it is, for a later scrub
	replaceBlock                 // it takes the copy or the marker of another replica
	awaitAnswer                  // a replica that has not responded may have the only good copy (R6other)
	keepData                     // the local data gets a new checksum
	makeAbsent                   // it shows the layers below or the parent again (write_first.go)
	refuseAsSource               // another member must get its turn as the source (R6last)
	declareLost                  // its reads fail until it is overwritten (R10lost)
)

// warning is the condition that the leader must have committed before a remedy is applied.
type warning string

const (
	tornBlocksKept warning = "torn-blocks-kept"
	blocksLost     warning = "blocks-lost"
)

// blockRule is a row of a table. It applies if all facts of when hold, and none of unless.
type blockRule struct {
	when, unless facts
	do           remedy
	from         facts // the fact whose answer replaceBlock uses
	after        warning
	// corroborated says that the remedy needs no member that is down, despite its warning (R6trial).
	corroborated bool
}

// crashRules decide a bad block of an unverified replica.
var crashRules = []blockRule{
	{when: memberCopy, do: replaceBlock, from: memberCopy},
	{when: memberMarkerFits, do: replaceBlock, from: memberMarkerFits},
	{when: killed | noted, do: keepData},

	// A disk that loses power may have dropped synced writes. Unconfirmed data of a member that is
	// behind therefore replaces only a wiped block, and waits for a silent replica if anything is
	// left that could confirm its copy.
	{when: flushedLayer | otherConfirmed, unless: memberMarker, do: replaceBlock, from: otherConfirmed},
	{when: flushedLayer | otherCopy | erased | blank, unless: memberMarker, do: replaceBlock, from: otherCopy},
	{when: flushedLayer | otherMarkerFits, unless: memberMarker | otherCopy, do: replaceBlock, from: otherMarkerFits},
	{when: flushedLayer | memberSilent, unless: memberMarker, do: awaitAnswer},
	{when: flushedLayer | otherSilent, unless: memberMarker, do: awaitAnswer},
	{when: flushedLayer | otherCopy | wiped, unless: memberMarker, do: replaceBlock, from: otherCopy},
	{when: flushedLayer | otherMarkerFits, unless: memberMarker, do: replaceBlock, from: otherMarkerFits},

	{when: inFlight | orphan, unless: memberSilent, do: makeAbsent}, // the crash came before its first checksum

	// No replica is known to have a current copy.
	{when: otherLikely, do: replaceBlock, from: otherLikely, after: tornBlocksKept, corroborated: true},
	{when: memberSilent, do: awaitAnswer},
	{when: otherSilent, do: awaitAnswer},
	{when: otherMarkerFits | blank, unless: otherCopy, do: replaceBlock, from: otherMarkerFits, after: tornBlocksKept},

	// No interrupted write explains these. Only a power failure leaves a checksum over a hole.
	{when: unreadable, unless: lastOfItsRank, do: refuseAsSource},
	{when: erased, unless: lastResort, do: refuseAsSource},
	{when: erased, do: leaveCorrupt},
	{when: inFlight | hole | killed, unless: lastResort, do: refuseAsSource},
	{when: inFlight | hole | killed, do: leaveCorrupt},

	// A second source shows that a write was interrupted. If that write had been durable, two disks
	// would have lost it. The warning stays, because disks that ignore flushes can do that.
	{when: inFlight | hole | invalidTwin, do: makeAbsent, after: tornBlocksKept, corroborated: true},
	{when: inFlight | invalidEqual, unless: hole | blank, do: keepData, after: tornBlocksKept, corroborated: true}, // any disk may return zeros
	{when: inFlight | invalidConfirms, unless: hole, do: keepData, after: tornBlocksKept, corroborated: true},
	{when: inFlight | invalidMatch, do: replaceBlock, from: invalidMatch, after: tornBlocksKept, corroborated: true},
	// A member without data shows that no write of data was durable.
	{when: inFlight | memberMarker, unless: hole | unreadable, do: keepData, after: tornBlocksKept, corroborated: true},
	// A note may be stale, and then fits a disk that has lost a flushed write.
	{when: inFlight | noted, unless: hole, do: keepData, after: tornBlocksKept, corroborated: true},
	{when: inFlight | notedOld, unless: hole | killed, do: keepData, after: tornBlocksKept, corroborated: true},

	{when: inFlight | hole, do: makeAbsent, after: tornBlocksKept},
	{when: inFlight, unless: unreadable, do: keepData, after: tornBlocksKept},
}

// scrubRules decide a bad block of a replica that is in use. A write may be in flight, so no copy
// replaces local data unless the local block confirms it or is wiped.
var scrubRules = []blockRule{
	{when: memberMarkerFits, do: replaceBlock, from: memberMarkerFits},
	{when: memberConfirmed, do: replaceBlock, from: memberConfirmed},
	{when: memberCopy | wiped, do: replaceBlock, from: memberCopy},
	{when: otherProven, do: replaceBlock, from: otherProven},
	{when: otherSilent, do: awaitAnswer},
	{do: declareLost, after: blocksLost},
}

// decideBlock returns the first rule that applies. Without one, the block stays corrupt.
func decideBlock(f facts) blockRule {
	rules := crashRules
	if f&scrubbing != 0 {
		rules = scrubRules
	}
	for _, r := range rules {
		if f&r.when == r.when && f&r.unless == 0 {
			return r
		}
	}
	return blockRule{do: leaveCorrupt}
}
