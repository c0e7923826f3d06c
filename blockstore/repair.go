package blockstore

import (
	"sort"
	"time"

	"pstorage/blockstore/block"
	"pstorage/internal/retry"
)

// maxImmediateRounds is how many rounds of repair a chunk gets without a pause while they fail.
const maxImmediateRounds = 3

// repairLoop is the repair goroutine of a volume. It works in rounds. Each makes a few calls for
// all chunks in repair together. What a round could not repair waits for the next one. The pause
// between rounds grows, and ends early when a link or the lease changes.
func (v *Volume) repairLoop() {
	backoff := retry.NewBackoff(firstBackoff, lastBackoff)
	backoff.NextBackOff() // the shortest delay is for rounds that are asked for
	for v.ctx.Err() == nil {
		left := v.repairRound()
		if v.retryNow.Load() || left == 0 {
			backoff.Reset()
		}
		v.awaitWork(left > 0, min(backoff.NextBackOff(), v.maxBackoff()))
	}
}

// maxBackoff returns the longest pause. It is shorter if only asking again can show that a repair
// is possible.
func (v *Volume) maxBackoff() time.Duration {
	if v.stuck {
		return stuckBackoff
	}
	return lastBackoff
}

// awaitWork waits for the next round. A new need of a chunk that was tried before does not end the
// pause, as it has the same cause.
func (v *Volume) awaitWork(left bool, backoff time.Duration) {
	if !left {
		select {
		case <-v.repairWork:
		case <-v.ctx.Done():
		}
		return
	}
	t := time.NewTimer(backoff)
	defer t.Stop()
	for !v.retryNow.Load() {
		select {
		case <-v.repairWork:
			if v.hasNewWork() {
				return
			}
		case <-t.C:
			return
		case <-v.ctx.Done():
			return
		}
	}
}

// hasNewWork reports whether a chunk is in repair that no round has worked on yet.
func (v *Volume) hasNewWork() bool {
	for _, ch := range v.chunksInRepair() {
		ch.mu.Lock()
		tries := ch.tries
		ch.mu.Unlock()
		if tries == 0 {
			return true
		}
	}
	return false
}

// repairRound repairs what can be repaired now. It returns how much is left: chunks, a flush, or
// the report that all replicas are fenced and reconciled (R5).
func (v *Volume) repairRound() (left int) {
	v.retryNow.Store(false)
	v.stuck = false
	if v.lease.lost.Load() {
		v.failWaiting(block.ErrLostLease)
		return 0
	}
	if !v.leaseValid() { // the renewal of the lease wakes this goroutine
		v.lease.awaited.Store(true)
		return 0
	}
	v.dropStragglers()
	list := v.chunksInRepair()
	v.refreshMaps(list)
	v.failVanished(append(v.dropChunks(list), waitingForDropped(list)...))
	v.dropServers(list)
	waits := v.checkLosses()
	v.fenceServers()
	v.bumpAll(list)
	v.reconcileAll(list)
	v.failExpired(list) // first: a fragment that each round sends again in vain is parked only now
	left = waits + v.resumeAll(list)
	v.flusher.resume(nil)
	v.reportReconciled(list)
	v.reportLosses()
	if v.flusher.isStalled() || !v.reconciled.Load() {
		left++
	}
	return left
}

func (f *flusher) isStalled() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stalled
}

// chunksInRepair returns the chunks in repair, those with waiting fragments first.
func (v *Volume) chunksInRepair() []*chunkState {
	list := v.inRepair.list()
	waits := make(map[*chunkState]bool, len(list))
	for _, ch := range list {
		ch.mu.Lock()
		waits[ch] = ch.parked.head != nil
		ch.mu.Unlock()
	}
	sort.Slice(list, func(i, j int) bool {
		if a, b := waits[list[i]], waits[list[j]]; a != b {
			return a
		}
		return list[i].index < list[j].index
	})
	return list
}

// resumeAll resumes the parked fragments of chunks that need no more repair.
func (v *Volume) resumeAll(list []*chunkState) (left int) {
	for _, ch := range list {
		b := v.newBatch()
		ch.mu.Lock()
		if ch.needs != 0 || ch.parked.head != nil {
			ch.tries++
		}
		if ch.needs&^needClean == 0 {
			v.resumeChunk(b, ch)
		}
		if ch.needs&^needClean == 0 && ch.parked.head == nil && len(ch.dropRequests) == 0 {
			v.endRepair(ch)
			if ch.stuck || ch.tries > maxImmediateRounds { // try again, but after a pause
				left++
				v.stuck = true
			}
		} else {
			left++
		}
		ch.mu.Unlock()
		v.finishBatch(b)
	}
	return left
}

// resumeChunk issues the parked fragments of a chunk. ch.mu is held.
func (v *Volume) resumeChunk(b *batch, ch *chunkState) {
	list := ch.parked
	ch.parked = fragmentList{}
	v.issueAll(b, ch, &list)
}

func (v *Volume) endRepair(ch *chunkState) {
	ch.inRepair = false
	v.inRepair.remove(ch)
}

// failParked fails the parked fragments that which selects. ch.mu is held.
func (v *Volume) failParked(b *batch, ch *chunkState, err error, which func(*fragment) bool) {
	list := ch.parked
	ch.parked = fragmentList{}
	var freed fragmentList
	for f := list.pop(); f != nil; f = list.pop() {
		if which(f) {
			f.err = v.on(ch, err)
			v.failFragment(b, ch, f, &freed)
		} else {
			ch.parked.push(f)
		}
	}
	v.issueAll(b, ch, &freed)
}

// failWaiting fails all waiting requests.
func (v *Volume) failWaiting(err error) {
	v.table.each(func(ch *chunkState) bool {
		b := v.newBatch()
		ch.mu.Lock()
		v.failParked(b, ch, err, func(*fragment) bool { return true })
		ch.mu.Unlock()
		v.finishBatch(b)
		return true
	})
	v.flusher.resume(v.named(err))
	v.failRequests(v.gate.takeWaiting(), err)
	v.spaceWaits.retryNow()
	v.resumeRequests()
}

// failExpired fails requests that have waited longer than OpenOptions.WaitLimit.
func (v *Volume) failExpired(list []*chunkState) {
	if v.opt.WaitLimit <= 0 {
		return
	}
	limit := v.c.now() - int64(v.opt.WaitLimit)
	for _, ch := range list {
		b := v.newBatch()
		ch.mu.Lock()
		if !ch.allocating {
			v.failParked(b, ch, block.ErrUnavailable, func(f *fragment) bool { return f.parkedAt <= limit })
		}
		ch.mu.Unlock()
		v.finishBatch(b)
	}
}
