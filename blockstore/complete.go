package blockstore

import (
	"errors"
	"fmt"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/wire"
	"pstorage/meta/rules"
)

// badSumTries is how often a call is repeated after BadSum, as the data may have been damaged on
// the network.
const badSumTries = 3

// CompleteCalls handles calls that a connection has answers for.
func (v *Volume) CompleteCalls(calls []*wire.Call) {
	b := v.newBatch()
	for _, w := range calls {
		c := w.Owner.(*call)
		c.end()
		c.timing.end(b.now, c.succeeded())
		c.answered = b.now
		if c.Err == nil && c.Status == wire.OK && c.fragment.write && c.Flags&wire.FlagSync == 0 && !c.vs.dirty.Load() {
			c.vs.dirty.Store(true) // before the write is acknowledged (R9)
		}
		if f := c.fragment; f.pending.Add(-1) == 0 {
			f.lastServer = c.vs
			v.fragmentAnswered(b, f)
		}
	}
	v.finishBatch(b)
}

type verdict uint8

const (
	succeeded verdict = iota
	resend            // as soon as its range and the chunk allow
	parkIt            // until the repair goroutine has repaired the chunk
	failed            // with f.err
)

// fragmentAnswered decides what to do with a fragment when all of its calls are answered.
func (v *Volume) fragmentAnswered(b *batch, f *fragment) {
	ch := f.ch
	if !f.write {
		v.copyRead(f)
	} else if b.now-f.sentAt > slowRequest {
		v.noteDelay(pointersTo(f.calls), f.sentAt)
	}
	ch.mu.Lock()
	var ready fragmentList
	switch v.decide(ch, f) {
	case succeeded:
		ch.tries, ch.stuck, ch.vanished = 0, false, false
		v.noteAbsent(ch, f)
		if f.kind == kindRead && v.fillRest(b, f) {
			break
		}
		if f.write {
			v.assertLayer(f)
		}
		if f.write && f.flags&wire.FlagSync == 0 {
			v.acknowledge(ch, f)
		}
		v.finishFragment(b, ch, f, &ready)
	case resend:
		ready.push(f)
	case parkIt:
		v.parkFragment(b, ch, f)
	case failed:
		v.failFragment(b, ch, f, &ready)
	}
	v.issueAll(b, ch, &ready)
	ch.mu.Unlock()
}

// copyRead copies what was read into the request's data, if it was read elsewhere.
func (v *Volume) copyRead(f *fragment) {
	c := &f.calls[0]
	switch {
	case c.Err != nil || c.Status != wire.OK:
	case f.kind == kindTable:
		copy(f.q.codes, c.Codes)
	default:
		f.copyOut()
	}
}

// copyOut copies an unaligned read from the fragment's buffer into the request's data.
func (f *fragment) copyOut() {
	if !f.aligned() {
		copy(f.data, f.buffer[f.offset%block.Size:])
	}
}

func (v *Volume) decide(ch *chunkState, f *fragment) verdict {
	switch {
	case f.atomic:
		return v.decideAtomic(ch, f)
	case f.write:
		return v.decideWrite(ch, f)
	}
	return v.decideRead(ch, f)
}

// decideWrite decides about a write that all members have answered. The write is done when every
// member has applied it under the current map. Answers given under another map do not count
// (R4acks).
func (v *Volume) decideWrite(ch *chunkState, f *fragment) verdict {
	answers, full, result, lost := 0, 0, succeeded, -1
	for i := range f.calls {
		c := &f.calls[i]
		switch {
		case c.Err != nil:
			result = parkIt
		case c.Status == wire.OK, c.passedUnverified(): // an unverified replica refuses the write itself
			answers++
			if v.opt.leftOut.Has(rules.R4acks) {
				f.acked = append(f.acked, c.vs)
			}
		case c.Status == wire.NoSpace:
			full++
		case c.Status == wire.Lost:
			lost = i
		default:
			result = max(result, resend)
			v.handleStatus(ch, f, c)
		}
	}
	switch {
	case v.opt.leftOut.Has(rules.R4commit) && answers > 0:
		return succeeded
	case v.opt.leftOut.Has(rules.R2resend) && result != succeeded && answers == 0:
		f.err = v.on(ch, block.ErrIO)
		return failed
	case result != succeeded:
		return result
	case f.version != ch.version && !v.opt.leftOut.Has(rules.R4acks):
		return resend
	case lost >= 0:
		f.err = v.lostBlock(ch, &f.calls[lost])
		return failed
	case full > 0:
		return v.decideFull(ch, f)
	case f.flags&wire.FlagSync == 0 && v.writeCache.bypassedBy(f.q.r): // the cache was disabled meanwhile
		f.flags |= wire.FlagSync
		return resend
	}
	return succeeded
}

// lostBlock returns the error of a request that needs a lost block: a read, or a write of a part of
// the block.
func (v *Volume) lostBlock(ch *chunkState, c *call) error {
	v.warner.warn(v.log, "block lost; no intact replica remains", "chunk", ch.index, "block", c.Aux0, "op", c.Op)
	return v.on(ch, fmt.Errorf("block %d: %w", c.Aux0, block.ErrLostData))
}

// decideFull decides about a write that some members have no space for, and the others have
// applied. If enough members can go on, the client has the full ones dropped. If it takes syncing
// replicas to make up the number, the write waits and the client asks for the map, as they may be
// in sync by now. Otherwise the write has failed, and the replicas are reconciled before anything
// else touches its range.
func (v *Volume) decideFull(ch *chunkState, f *fragment) verdict {
	going, coming := 0, 0
	for i := range f.calls {
		switch c := &f.calls[i]; {
		case c.Status != wire.OK:
		case slices.Contains(ch.insync, c.vs):
			going++
		case slices.Contains(ch.syncing, c.vs):
			coming++
		}
	}
	switch { // count the replicas that have the write, or get it in another stage
	case f.atomic && f.stage == stageSyncing:
		going = len(ch.insync)
	case f.atomic:
		coming = len(ch.syncing)
	}
	switch least := int(v.minReplicas.Load()); {
	case going >= least:
	case going+coming >= least:
		v.need(ch, needMap)
		return parkIt
	default:
		v.warner.warn(v.log, "too few replicas have free space for the write", "chunk", ch.index, "insync", len(ch.insync), "full", f.full(), "min", least)
		f.err = v.on(ch, block.ErrNoSpace)
		return failed
	}
	for i := range f.calls {
		if c := &f.calls[i]; c.Status == wire.NoSpace {
			f.failure, f.failedServer = failedSpace, c.vs
			ch.requestDrop(c.vs, failedSpace, true)
		}
	}
	return parkIt
}

// full returns the servers that had no space for a write.
func (f *fragment) full() (ids []uint32) {
	for i := range f.calls {
		if c := &f.calls[i]; c.Status == wire.NoSpace {
			ids = append(ids, c.vs.id)
		}
	}
	return ids
}

func (v *Volume) decideRead(ch *chunkState, f *fragment) verdict {
	c := &f.calls[0]
	switch {
	case errors.Is(c.Err, errPaused):
		return parkIt
	case c.Err != nil:
		f.unreachable = append(f.unreachable, c.vs) // the link may not have noticed yet that it is down
		return resend
	case c.Status == wire.OK && !c.Skip.Empty() && !c.Skip.Without(absentIn(&c.Call)).Empty():
		ch.absent.forget(f.blockRange) // the replica has a block that was read from the parent
		return resend
	case c.Status == wire.OK:
		return succeeded
	case c.Status == wire.Lost && f.version == ch.version:
		f.err = v.lostBlock(ch, c)
		return failed
	case c.Status == wire.Lost:
		return resend
	case c.Status == wire.StaleReplica && f.version == ch.version && v.c.now() < ch.promoted:
		f.unreachable = append(f.unreachable, c.vs)
		return resend
	}
	v.handleStatus(ch, f, c)
	if c.Status == wire.Corrupt || c.Status == wire.IOError || c.Status == wire.BadRequest {
		f.refusedBy = append(f.refusedBy, c.vs) // another replica may serve it
	}
	return resend
}

// handleStatus handles an answer that is not OK: it records what has to be repaired (R2, R4).
func (v *Volume) handleStatus(ch *chunkState, f *fragment, c *call) {
	if f.version != ch.version && c.Status != wire.StaleEpoch {
		return // the call was sent under an older map
	}
	switch c.Status {
	case wire.StaleEpoch:
		v.handleEpoch(ch, c)
	case wire.StaleVersion:
		v.need(ch, needMap|needBump)
	case wire.Unverified:
		v.need(ch, needMap)
	case wire.NotAdmitted, wire.SessionOver:
		c.vs.fenced.Store(false) // the next fence shows whether it is back
		v.need(ch, needFence)
	case wire.BadSum:
		if f.tries++; f.tries > badSumTries {
			v.reportReplica(ch, f, c)
		}
	default:
		if v.forAnother(ch, f, c) {
			c.vs.markFailed(dropReason{"flush: " + c.Status.String(), c.Aux1})
			v.need(ch, needMap)
			return
		}
		v.reportReplica(ch, f, c)
	}
}

// handleEpoch handles an answer about the epoch. A server with a higher epoch serves another
// holder. One with a lower epoch was never fenced.
func (v *Volume) handleEpoch(ch *chunkState, c *call) {
	if c.Aux0 > v.epoch {
		v.loseLease("a chunk server reports a newer lease holder")
		return
	}
	c.vs.fenced.Store(false)
	v.need(ch, needFence)
}

// reportReplica requests that the replica be dropped. If the server says that it is no member, the
// client asks for the map first.
func (v *Volume) reportReplica(ch *chunkState, f *fragment, c *call) {
	what := statusFailure(c.Status)
	if what == failedMissing {
		v.need(ch, needMap)
	} else {
		f.failure, f.failedServer = what, c.vs
	}
	v.metrics.replicaErrors.Add(1)
	v.warner.warn(v.log, "replica failed", "chunk", ch.index, "server", c.vs.id, "op", c.Op, "status", c.Status, "detail", c.Aux0)
	if what == failedSum && v.opt.leftOut.Has(rules.R10) {
		return
	}
	ch.requestDrop(c.vs, what, f.write)
	v.startRepair(ch)
}

// need records a chunk's needs. ch.mu is held.
func (v *Volume) need(ch *chunkState, t repairNeeds) {
	ch.needs |= t
	v.startRepair(ch)
}

// failFragment ends a fragment with its error. If the error is a lack of space and the request may
// wait for some, the fragment waits instead. ch.mu is held.
func (v *Volume) failFragment(b *batch, ch *chunkState, f *fragment, freed *fragmentList) {
	if v.spaceWaits.wait(b, f) {
		return
	}
	v.reconcileRange(ch, f)
	v.finishFragment(b, ch, f, freed)
}

// reconcileRange has the replicas reconciled in the range of a failed write that some of them may
// have applied, before anything else touches the range. ch.mu is held.
func (v *Volume) reconcileRange(ch *chunkState, f *fragment) {
	if f.write && f.version != 0 {
		ch.members(func(vs *volumeServer) { vs.dirty.Store(true) }) // a server that refused the write may have stored a part of it
		ch.ranges = append(ch.ranges, f.blockRange)
		v.need(ch, needReconcile)
		f.version = 0
	}
}
