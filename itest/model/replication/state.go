package replication

import "math"

const (
	servers  = 3
	clients  = 2
	layers   = 2
	messages = 6 // most in flight at a time
	maxID    = 6 // most writes
	lost     = 7 // in place of a write: no good copy is left, and reading fails
)

// mask is a set of servers.
type mask uint8

func bit(i int) mask              { return 1 << i }
func (m mask) has(i int) bool     { return m&bit(i) != 0 }
func (m mask) without(i int) mask { return m &^ bit(i) }

// block has the number of the write in each layer; 0: absent.
type block [layers]uint8

// The state of a replica, as its server knows it.
const (
	stale    = iota // or missing
	prepared        // being rebuilt: takes writes
	member          // in sync, as far as its server knows
)

// The reasons why a replica refuses everything.
const (
	sound       = iota
	processDied // while the chunk was open
	machineDied
	failed // a sync of it has failed
)

// server is a chunk server with its replica.
type server struct {
	up, has, open bool // open: the chunk is in the activity log
	role          uint8
	unverified    uint8
	lossRecorded  bool  // the unverified replica knows that the loss of unflushed writes is committed
	renewed       bool  // the chunk's version has risen since the unverified replica came back
	fence         uint8 // the file's epoch
	version       uint8
	value         block // what a read returns, with the journal's records
	synced        block // what the data files have after a power cut
	fresh         [layers]bool
	torn          uint8 // a write in the middle of which the process died
	tornLayer     uint8
	bad           bool         // the block does not match its sum
	erased        [layers]bool // the file of a layer is gone; only while the replica is unverified

	log, logSynced journal
	bypassed       bool // a write has bypassed the journal since the last flush
}

// journal has the journal's record of the block for each layer: the number of the write plus one;
// 0: no record. stale: the record is from before the replica was prepared again, or made the
// source.
type journal struct {
	record block
	stale  [layers]bool
}

// The state of a client.
const (
	idle        = iota // or dead
	fencing            // has the lease, and fences the servers
	bumping            // brings the members to the version that it knows
	reconciling        // compares the replicas
	ready
)

// client is a client that has, or had, the lease.
type client struct {
	phase        uint8
	epoch        uint8
	version      uint8 // of the map that it knows
	insync, sync mask
	layer        uint8
	fenced       mask
	compare      bool // a server has reported the chunk as open: R5 is not done
	write        uint8
	acks         mask
	recovery     bool // it is recovery, and does not use the chunk itself
	dirty        mask // servers that have taken a write since their last flush
	changed      bool // it has written or reconciled the chunk since its last flush began
	needsAll     bool // it had done so when the flush in progress began
	flushing     bool
	round        mask  // servers that the flush in progress waits for
	target       uint8 // the last write that this flush covers
	snap         uint8 // state of its snapshot

	// With Bounds.Losses: the last write acknowledged to the client that no flush covers, the last
	// one that the flush in progress covers, and the number of losses that it knows; and whether a
	// loss of these writes is on record.
	acked, covers, losses uint8
	ackedLost, coverLost  bool
}

func (c *client) members() mask { return c.insync | c.sync }

// The state of a snapshot, for the client that takes it.
const (
	noSnapshot = iota
	unflushed
	beingFlushed // by a flush that has begun since
	flushed
)

// message is a write in flight. id 0: none.
type message struct{ id, to, epoch, version, layer, from uint8 }

// The state of a rebuild.
const (
	noRebuild   = iota
	begun       // the target has prepared
	joined      // the target is a syncing replica
	mayPull     // the in-sync replicas are bumped
	read        // the target has read from a source
	written     // the target has written that
	synchronous // the target has synced it
)

type rebuild struct {
	phase, target uint8
	bumped        mask // from phase read on, the source; in the last phase, only if that was clean
	buffer        block
}

// repair is the repair of a damaged block by another replica's copy.
type repair struct {
	phase, target, copy uint8 // phase 1: the copy was read
}

// used counts what Bounds limits.
type used struct {
	writes, leases, crashes, power, rebuilds, rots, sweeps, failures, drops, takeovers, givenUp, restores, erasures uint8
}

// State is the whole state. It is a value: an assignment copies it.
type State struct {
	// The metadata servers' part.
	version, epoch, top uint8
	losses              uint8 // how often the source had lost power (Bounds.Losses)
	reconciled          uint8 // epoch whose holder has reported that R5 is done
	clean               bool  // closed with nothing in flight
	lacks               bool  // they were restored from a copy, and may lack changes
	copied              mask  // the in-sync replicas in the copy
	insync, sync        mask
	unverified, corrupt mask // as they were reported
	removing            mask // servers that a command to remove is on its way to
	rebuild             rebuild
	repair              repair

	servers [servers]server
	clients [clients]client
	net     [messages]message // in falling order

	// The promises made to users.
	floor  uint8 // the last write acknowledged or read
	safe   uint8 // floor at the last flush
	frozen uint8 // what layer 0 had when the snapshot was shown; before that, floor when it was taken
	shown  bool  // the snapshot can be read
	spoilt bool  // a source has lost power since it was taken, before it was shown
	epochs [maxID + 1]uint8
	fault  uint8

	used used
}

// rank orders writes by epoch, then by number. A lost block is last: no reader gets its data, so no
// later read can return something older.
func (s *State) rank(id uint8) int {
	switch id {
	case 0:
		return 0
	case lost:
		return math.MaxInt
	}
	return int(s.epochs[id])*16 + int(id)
}

// visible returns the write that a read returns.
func (b block) visible() uint8 {
	for l := layers - 1; l > 0; l-- {
		if b[l] != 0 {
			return b[l]
		}
	}
	return b[0]
}
