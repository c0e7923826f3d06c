package blockstore

import (
	"slices"
	"sync"
	"sync/atomic"

	"pstorage/cs/wire"
)

// repairNeeds says what must be repaired before a chunk can take I/O. The repair goroutine does it,
// except for needClean, which cleanLoop sets and clears.
type repairNeeds uint8

const (
	needMap       repairNeeds = 1 << iota // the map may be outdated: ask the metadata servers
	needFence                             // a member has not been fenced by this epoch (R5)
	needBump                              // members may have an older version (R4)
	needReconcile                         // replicas may differ (R5)
	needClean                             // being marked clean: no write may start (R5open)

	stopsReads = needMap | needFence | needBump | needReconcile
)

// failure is the reason why a replica cannot serve a call.
type failure uint8

const (
	failedIO failure = iota + 1
	failedSum
	failedSpace
	failedMissing // the server says it holds no good replica, the map says it does
)

// dropRequest asks the metadata servers to drop one replica of a chunk (R4, R10).
type dropRequest struct {
	vs      *volumeServer
	reason  failure
	refused bool // the metadata servers refused: there is no other good replica
	write   bool // a write waits for it
}

// chunkState is what the holder knows of a chunk: its map, its locked ranges, its failures. mu
// guards all fields.
type chunkState struct {
	mu    sync.Mutex
	index uint32

	version  uint64 // 0: not allocated
	insync   []*volumeServer
	syncing  []*volumeServer
	belowMin bool  // fewer replicas in sync than minReplicas: writes wait
	promoted int64 // when the server of the newest in-sync replica should know that it is one

	active  []span       // locked ranges, of fragments in flight or parked
	waiting fragmentList // fragments that overlap an active or an earlier waiting one, in order
	parked  fragmentList // fragments that hold their range and have no call in flight, until the chunk is repaired

	needs        repairNeeds
	inRepair     bool // in Volume.inRepair: it has needs or parked fragments
	opened       bool // I/O was started in this epoch
	allocating   bool
	dropRequests []dropRequest
	stuck        bool         // its only replica fails every call, and may not be dropped
	vanished     bool         // under this map, all servers that can answer have denied having it
	ranges       []blockRange // to be reconciled
	whole        bool         // reconcile the whole chunk
	sources      uint32       // how many sources reconciliation has tried in vain
	tries        uint32       // rounds of repair since a fragment last succeeded

	unflushed uint64 // the round of flushes, or a later one, that covers the last write acknowledged (flush_losses.go)
	inherited uint64 // the same for the writes that the last reconciliation has found or made
	losses    uint64 // the chunk's count of losses, from its map

	absent absentBlocks
	packs  *chunkPacks // nil until a read has looked for a pack
	asked  uint8       // parts of the table that were read to fill absent

	wrote     bool // a write was sent since cleanLoop last looked
	unclean   bool // chunk servers may have it open
	idle      uint8
	cleanedAt uint64 // the version under which it was last marked clean; 0: a replica was syncing
}

type blockRange struct{ first, last uint32 }

// span is a range of blocks that a fragment has locked.
type span struct {
	blockRange
	write bool
	owner *fragment
}

func (a *span) conflicts(b *span) bool {
	return a.first <= b.last && b.first <= a.last && (a.write || b.write)
}

// lockOrQueue locks the fragment's range, or queues the fragment behind those that it overlaps
// (R3). It reports whether the fragment may be issued.
func (ch *chunkState) lockOrQueue(f *fragment, checked bool) bool {
	if checked && (overlapsActive(ch.active, &f.span) || ch.waiting.overlaps(&f.span)) {
		ch.waiting.push(f)
		return false
	}
	ch.lockSpan(f)
	return true
}

func (ch *chunkState) lockSpan(f *fragment) {
	f.place = len(ch.active)
	ch.active = append(ch.active, f.span)
}

func overlapsActive(active []span, s *span) bool {
	for i := range active {
		if active[i].conflicts(s) {
			return true
		}
	}
	return false
}

// unlockSpan unlocks a fragment's range. It moves the waiting fragments that this unblocks to
// freed, with their ranges already locked.
func (ch *chunkState) unlockSpan(f *fragment, freed *fragmentList) {
	last := len(ch.active) - 1
	moved := ch.active[last]
	ch.active[f.place] = moved
	moved.owner.place = f.place
	ch.active[last] = span{}
	ch.active = ch.active[:last]
	if ch.waiting.head == nil {
		return
	}
	queue := ch.waiting
	ch.waiting = fragmentList{}
	for w := queue.pop(); w != nil; w = queue.pop() {
		// A fragment that does not overlap f still waits for another one. Those freed in this loop
		// have locked their ranges already, so active has them.
		if !w.span.conflicts(&f.span) || overlapsActive(ch.active, &w.span) || ch.waiting.overlaps(&w.span) {
			ch.waiting.push(w)
		} else {
			ch.lockSpan(w)
			freed.push(w)
		}
	}
}

// requestDrop records that a replica has failed, for the repair goroutine to have it dropped. If
// the metadata servers have already refused to drop it, as there is no other good one, a failed
// write waits for their next answer instead of being sent again at once.
func (ch *chunkState) requestDrop(vs *volumeServer, what failure, write bool) {
	for i := range ch.dropRequests {
		if c := &ch.dropRequests[i]; c.vs == vs {
			c.refused, c.write = c.refused && !write, c.write || write
			return
		}
	}
	ch.dropRequests = append(ch.dropRequests, dropRequest{vs: vs, reason: what, write: write})
}

// mayRepair reports whether the replica may be repaired instead (R10keep).
func (c dropRequest) mayRepair() bool { return c.reason == failedSum && !c.write }

// awaitsDrop reports whether the metadata servers have yet to answer a request to drop a replica.
// ch.mu is held.
func (ch *chunkState) awaitsDrop() bool {
	return slices.ContainsFunc(ch.dropRequests, func(c dropRequest) bool { return !c.refused })
}

// clearAnsweredDrops forgets the requests that a new map has answered. Requests for damage that a
// read found stay: no other change of the map repairs it. ch.mu is held.
func (ch *chunkState) clearAnsweredDrops() {
	ch.dropRequests = slices.DeleteFunc(ch.dropRequests, func(c dropRequest) bool {
		return c.reason != failedSum || !slices.Contains(ch.insync, c.vs)
	})
}

// has reports whether the server is a member.
func (ch *chunkState) has(vs *volumeServer) bool {
	return slices.Contains(ch.insync, vs) || slices.Contains(ch.syncing, vs)
}

// members calls f for each member.
func (ch *chunkState) members(f func(*volumeServer)) {
	for _, vs := range ch.insync {
		f(vs)
	}
	for _, vs := range ch.syncing {
		f(vs)
	}
}

// fragmentList is a first-in first-out list of fragments, through fragment.next.
type fragmentList struct{ head, tail *fragment }

func (l *fragmentList) push(f *fragment) {
	f.next = nil
	if l.tail == nil {
		l.head = f
	} else {
		l.tail.next = f
	}
	l.tail = f
}

func (l *fragmentList) pop() *fragment {
	f := l.head
	if f != nil {
		if l.head = f.next; l.head == nil {
			l.tail = nil
		}
		f.next = nil
	}
	return f
}

func (l *fragmentList) overlaps(s *span) bool {
	for f := l.head; f != nil; f = f.next {
		if f.span.conflicts(s) {
			return true
		}
	}
	return false
}

// volumeServer is what one volume knows of a chunk server.
type volumeServer struct {
	id           uint32
	link         *link
	dirty        atomic.Bool   // answered a write since its last flush (R9)
	unverified   atomic.Bool   // its last flush has passed unverified replicas (R9early); it is still dirty
	verifiedAt   atomic.Uint64 // while unverified: the last round of flushes that succeeded before
	dropped      atomic.Bool   // was removed from the cluster, and never returns
	noFlushUntil atomic.Int64  // no flush is sent before: a replica there was unverified or had failed
	straggles    atomic.Bool   // to be reported (straggler.go)

	// Used by the repair goroutine and, before that starts, by Open.
	fenced        atomic.Bool                // at this epoch (R5)
	current       atomic.Bool                // the server has confirmed to a snapshot's reader that it is current (R6revert)
	dropAll       atomic.Pointer[dropReason] // why all its replicas of the file are to be dropped
	refusedSince  int64                      // when the server began to refuse as not admitted
	nextComplaint int64                      // it is not reported as a straggler before
}

// dropReason says why the repair goroutine wants all replicas of a server dropped.
type dropReason struct {
	why   string
	chunk uint64 // index+1 of the chunk whose replica has failed; 0: any may have
}

func (vs *volumeServer) markFailed(c dropReason) { vs.dropAll.CompareAndSwap(nil, &c) }

// statusFailure returns the failure of the replica that a status means; 0: none that lasts.
func statusFailure(s wire.Status) failure {
	switch s {
	case wire.IOError, wire.BadRequest, wire.BadSum:
		return failedIO
	case wire.Corrupt:
		return failedSum
	case wire.NoSpace:
		return failedSpace
	case wire.NoChunk, wire.StaleReplica:
		return failedMissing
	}
	return 0
}
