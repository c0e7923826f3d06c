package blockstore

import (
	"context"
	"sync/atomic"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// losses tracks acknowledged writes that were lost because every replica that had them lost power
// (R9loss).
//
//  1. When a chunk has lost writes in this way, the metadata servers raise its count of losses
//     before any client can use the chunk again.
//  2. When all servers have flushed, the round of flushes asks for the maps of the chunks, and
//     compares their counts with those that the volume knows. So it learns of every loss that
//     happened before its flush.
//  3. The first round that covers a lost write fails, and so reports the loss. If that round fails
//     for another reason, it has promised nothing, and the next one reports the loss.
//
// To save calls, the round asks only if a server may have lost power since it took a write. A loss
// of power ends the server's session, and Client.ends counts such ends before the next session with
// that server begins. If the count is the same as when the last successful round began, no loss is
// possible: the writes that this round covers were acknowledged later, in sessions that still last.
//
// Rounds are numbered. A write is covered by the rounds that begin after it was acknowledged, those
// from begun+1 on.
//
// A user may have written through an earlier holder, and continue here without noticing the change
// (Resumed). This client does not know the losses of those writes by chunk. But the metadata
// servers also count the losses of a file that users may not have learned of, until a holder
// reports that its users have flushed since. The first round that a user waits for asks for that
// count. If there was a loss, the client tells it to users that resume, and to no others.
type losses struct {
	begun     atomic.Uint64 // number of the last round that began
	flushed   atomic.Uint64 // number of the last round that succeeded, or reported losses
	ended     atomic.Uint64 // number of the last round that ended, with whatever result
	asks      atomic.Uint64 // rounds up to this one have to ask about losses
	lost      atomic.Uint64 // rounds up to this one cover lost writes, if they have not ended
	untold    atomic.Bool   // a loss that watchers have not been told of
	file      atomic.Uint64 // the file's count of losses, from the last renewal
	increased atomic.Bool   // file has grown: the maps of all chunks are needed

	unreported atomic.Uint64 // losses of the file that users may not have learned of, as the metadata servers last said
	report     atomic.Uint64 // the value of unreported when the maps of all chunks were last read: to be acknowledged
	confirmed  atomic.Bool   // a round that a user waited for has succeeded

	// Guarded by flusher.mu.
	resumed   bool   // a user of an earlier holder continues here
	since     uint64 // the lowest count of losses that such a user knows
	inherited uint64 // unreported when confirmed was set, until such a user is notified

	watchers block.Watchers
}

// acknowledge records that a write is acknowledged before it is flushed. ch.mu is held.
func (v *Volume) acknowledge(ch *chunkState, f *fragment) {
	round := v.losses.begun.Load() + 1
	ch.unflushed = round
	ends := v.c.ends.Load()
	for i := range f.calls {
		if f.calls[i].ends != ends { // a session has ended since the call was sent, perhaps this server's
			raiseTo(&v.losses.asks, round)
			return
		}
	}
}

// note records a loss of writes that this round is the first to cover.
func (l *losses) note(round uint64) {
	raiseTo(&l.lost, round)
	if ended := l.ended.Load(); round <= ended && l.flushed.Load() < round { // the round has failed meanwhile, without reporting the loss
		raiseTo(&l.lost, ended+1)
	}
}

// failed ends a round that failed for another reason than losses.
func (l *losses) failed(round uint64) {
	l.ended.Store(round)
	if round <= l.lost.Load() {
		raiseTo(&l.lost, round+1)
	}
}

// succeeded ends a round in which all servers have flushed. It reports whether the round covers
// lost writes, and so has to fail.
func (l *losses) succeeded(round uint64) (told bool) {
	l.flushed.Store(round)
	l.ended.Store(round)
	return round <= l.lost.Load()
}

// keep has the next round report a loss, as no user waited for this one.
func (l *losses) keep(round uint64) { raiseTo(&l.lost, round+1) }

func raiseTo(n *atomic.Uint64, to uint64) {
	for old := n.Load(); old < to && !n.CompareAndSwap(old, to); old = n.Load() {
	}
}

// compareLosses looks in a chunk's new map for losses of writes that this client acknowledged and
// has not flushed. ch.mu is held.
func (v *Volume) compareLosses(ch *chunkState, m *metapb.Chunk) {
	if m.Losses <= ch.losses {
		return
	}
	ch.losses = m.Losses
	if v.cached != nil { // it may have read writes that are lost
		v.cached.Drop()
	}
	if ch.unflushed <= v.losses.flushed.Load() || v.opt.leftOut.Has(rules.R9loss) {
		return
	}
	v.log.Error("unflushed writes were lost: no replica is known to have kept them", "chunk", ch.index)
	v.metrics.losses.Add(1)
	v.losses.note(ch.unflushed)
	v.needFlush(ch)
	v.losses.untold.Store(true)
}

// needFlush makes the next flush reach all members of a chunk that has lost writes. One of them may
// have kept a lost write, and must have caught up before a snapshot is shown (R11verified). ch.mu
// is held.
func (v *Volume) needFlush(ch *chunkState) {
	ch.inherited = v.losses.begun.Load() + 1
	ch.members(func(vs *volumeServer) { vs.dirty.Store(true) })
}

// askLosses reads the maps of all chunks with unflushed writes, or with all those of every chunk,
// and tells the watchers of losses. Only the repair goroutine calls it.
func (v *Volume) askLosses(all bool) (asked bool) {
	var only []uint32
	flushed, first := v.losses.flushed.Load(), !v.losses.confirmed.Load()
	v.table.each(func(ch *chunkState) bool {
		ch.mu.Lock()
		if ch.unflushed > flushed || ch.version != 0 && (all || first && len(only) == 0) { // the first round needs the file's count, which comes with any map
			only = append(only, ch.index)
		}
		ch.mu.Unlock()
		return true
	})
	for report := all; len(only) > 0; only = only[min(len(only), mapBatch):] {
		if !v.refresh(only[:min(len(only), mapBatch)]) {
			return false
		}
		if report {
			v.losses.report.Store(v.losses.unreported.Load())
			report = false
		}
	}
	v.tellLosses()
	return true
}

// hearLosses takes the file's count of losses from a renewal.
func (v *Volume) hearLosses(n uint64) {
	if v.losses.file.Swap(n) < n {
		v.losses.increased.Store(true)
		v.retryRepairs()
	} else if v.losses.past() {
		v.retryRepairs()
	}
}

// inheritLosses checks whether users of an earlier holder may have lost writes without hearing of
// it. The first successful round that a user waits for calls it. flusher.mu is held.
func (v *Volume) inheritLosses(round uint64) {
	l := &v.losses
	unreported := l.unreported.Load()
	if unreported == 0 {
		return
	}
	l.increased.Store(true) // the repair goroutine reads all maps, and can then report
	v.retryRepairs()
	switch {
	case round <= l.lost.Load(): // the round reports a loss anyway
	case l.resumed && l.since < unreported:
		v.log.Error("unflushed writes from a previous client of this volume may have been lost")
		l.note(round)
	default:
		l.inherited = unreported
	}
}

// past reports whether there are losses that every user here has learned of, or need not learn of,
// so that the metadata servers can be told.
func (l *losses) past() bool {
	return l.report.Load() > 0 && l.confirmed.Load() && l.lost.Load() <= l.flushed.Load()
}

// reportLosses tells the metadata servers that users have learned of the losses, or have flushed
// since. So a user that resumes with a later holder is not told again.
func (v *Volume) reportLosses() {
	n := v.losses.report.Load()
	if !v.reconciled.Load() || !v.losses.past() {
		return
	}
	ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
	defer cancel()
	if _, err := v.c.meta.Settled(ctx, &metapb.SettledRequest{Client: v.c.me, File: v.file, Epoch: v.epoch, Heard: n}); err != nil {
		v.warner.warn(v.log, "cannot acknowledge lost writes", "error", err)
		return
	}
	v.losses.report.Store(0)
}

// checkLosses reads the maps of all chunks if the volume has learned of losses. left is not 0 if it
// has to try again. It reads all maps because of chunks that were recreated as lost: servers that
// were dropped by force may still serve the old replicas to this client.
func (v *Volume) checkLosses() (left int) {
	if v.losses.increased.Swap(false) && !v.askLosses(true) {
		v.losses.increased.Store(true)
		return 1
	}
	v.tellLosses() // the losses that the round has found
	return 0
}

// tellLosses tells the watchers about a new loss. No lock is held.
func (v *Volume) tellLosses() {
	if v.losses.untold.Swap(false) {
		v.losses.watchers.Tell()
	}
}

// OnLoss implements block.Lossy.
func (v *Volume) OnLoss(f func()) (stop func()) { return v.losses.watchers.Add(f) }

// Unheard implements block.Lossy.
func (v *Volume) Unheard() {
	v.flusher.mu.Lock()
	defer v.flusher.mu.Unlock()
	v.losses.keep(v.losses.ended.Load())
}

// Resumed implements block.Lossy.
func (v *Volume) Resumed() { v.ResumedSince(0) }

// ResumedSince is Resumed for a user that is not affected by the first losses of the file
// (metapb.FileInfo.Losses), because it began later or has learned of them.
func (v *Volume) ResumedSince(losses uint64) {
	v.flusher.mu.Lock()
	defer v.flusher.mu.Unlock()
	l := &v.losses
	if !l.resumed || losses < l.since {
		l.resumed, l.since = true, losses
	}
	if losses < l.inherited {
		l.inherited = 0
		l.keep(l.ended.Load())
	}
}

var _ block.Lossy = (*Volume)(nil)
