package blockstore

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

const (
	cleanBatch      = 16      // chunks marked at a time while the volume is in use
	closeBatch      = 256     // the same when it is closed; a server must sync them all within slowDeadline
	maxUnreconciled = 1 << 16 // maximum of unreconciled chunks that one renewal names
)

// cleanLoop finds chunks that have been idle for a while, and tells their servers that they are
// clean (R5open). The servers take them out of their activity logs, so that they need not be
// compared after a crash.
func (v *Volume) cleanLoop() {
	tick := time.NewTicker(cleanInterval)
	defer tick.Stop()
	for {
		if v.unclean.len() == 0 { // no timer runs for an idle volume, because a host can have thousands
			select {
			case <-v.cleanWork:
			case <-v.ctx.Done():
				return
			}
			select {
			case <-tick.C: // from before the write
			default:
			}
		}
		select {
		case <-tick.C:
		case <-v.ctx.Done():
			return
		}
		if v.leaseValid() {
			open := v.unclean.list()
			v.cleanIdle(false)
			v.confirmClean(open)
		}
	}
}

// confirmClean makes those chunks unclean again that were just marked under an outdated map.
// Servers silently ignore such a mark, as do syncing replicas, and only I/O would show that a
// rebuild has changed the map.
func (v *Volume) confirmClean(list []*chunkState) {
	var marked []uint32
	for _, ch := range list {
		ch.mu.Lock()
		if !ch.unclean {
			marked = append(marked, ch.index)
		}
		ch.mu.Unlock()
	}
	err := v.fetchMaps(v.ctx, marked)
	for _, index := range marked {
		ch := v.table.get(index)
		ch.mu.Lock()
		if err != nil || ch.cleanedAt != ch.version {
			v.markUnclean(ch)
		}
		ch.mu.Unlock()
	}
}

// fetchMaps applies the current maps of chunks. Unlike refresh, any goroutine may call it.
func (v *Volume) fetchMaps(ctx context.Context, indices []uint32) error {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	for only := range slices.Chunk(indices, mapBatch) {
		rep, err := v.c.getChunks(ctx, &metapb.GetChunksRequest{File: v.file, Only: only})
		if err != nil {
			return err
		}
		v.applyMaps(rep.Chunks, rep.Servers)
	}
	return nil
}

// cleanIdle marks the idle chunks clean, or with all every chunk. It reports whether no unclean one
// is left.
func (v *Volume) cleanIdle(all bool) bool {
	list := v.unclean.list()
	batch, size := make([]*chunkState, 0, cleanBatch), cleanBatch
	if all {
		size = closeBatch
	}
	left := false
	for _, ch := range list {
		if !v.quiet(ch, all) {
			left = true
			continue
		}
		if batch = append(batch, ch); len(batch) == size {
			left = !v.markClean(batch) || left
			batch = batch[:0]
		}
	}
	return v.markClean(batch) && !left
}

// quiet reports whether the chunk can be marked clean, and if so holds back its writes. A write
// that started now could reach a server before the call that marks the chunk clean.
func (v *Volume) quiet(ch *chunkState, all bool) bool {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if v.opt.leftOut.Has(rules.R5open) {
		return true
	}
	if ch.wrote && !all {
		ch.wrote, ch.idle = false, 0
		return false
	}
	if ch.idle++; ch.idle < cmp.Or(v.opt.idleTicks, uint8(cleanTicks)) && !all {
		return false
	}
	up := linksUp(ch.insync) && linksUp(ch.syncing)
	if all && !up {
		v.startRepair(ch) // has servers dropped that are gone
	}
	if ch.needs != 0 || ch.parked.head != nil || ch.writing() || !up {
		return false
	}
	ch.needs |= needClean
	return true
}

// writing reports whether a write is in flight.
func (ch *chunkState) writing() bool {
	for i := range ch.active {
		if ch.active[i].write {
			return true
		}
	}
	return false
}

// markClean tells the servers that these chunks are clean, and then lets writes go on.
func (v *Volume) markClean(list []*chunkState) bool {
	if len(list) == 0 {
		return true
	}
	calls := map[*volumeServer][]storeapi.ChunkVersion{}
	members := map[*chunkState][]*volumeServer{}
	for _, ch := range list {
		ch.mu.Lock()
		if ch.cleanedAt = ch.version; len(ch.syncing) > 0 {
			ch.cleanedAt = 0
		}
		ch.members(func(vs *volumeServer) {
			members[ch] = append(members[ch], vs)
			calls[vs] = append(calls[vs], storeapi.ChunkVersion{Index: ch.index, Version: ch.version})
		})
		ch.mu.Unlock()
	}
	var x exchange
	for vs, entries := range calls {
		x.add(v, vs, wire.Call{Op: wire.OpMarkClean, Body: wire.AppendChunkVersions(nil, entries)})
	}
	x.run(v)
	ok := map[*volumeServer]bool{}
	for _, c := range x.calls {
		ok[c.vs] = c.Err == nil && c.Status == wire.OK
		if c.Err == nil && c.Status != wire.OK && v.closed.Load() {
			v.cleanRefused(list, c)
		}
	}
	return v.unquiet(list, members, ok)
}

// cleanRefused starts to repair the chunks that a server has refused to mark clean. While a volume
// is being closed, no other request would find out that the server is out of service.
func (v *Volume) cleanRefused(list []*chunkState, c *call) {
	for _, ch := range list {
		ch.mu.Lock()
		if ch.has(c.vs) {
			v.need(ch, needMap)
			if c.Status == wire.NotAdmitted {
				v.handleStatusAt(ch, ch.version, c)
			}
		}
		ch.mu.Unlock()
	}
}

func (v *Volume) unquiet(list []*chunkState, members map[*chunkState][]*volumeServer, ok map[*volumeServer]bool) bool {
	all := true
	for _, ch := range list {
		clean := true
		for _, vs := range members[ch] {
			clean = clean && ok[vs]
		}
		all = all && clean
		b := v.newBatch()
		ch.mu.Lock()
		ch.needs &^= needClean
		if ch.idle = 0; clean && !ch.writing() {
			ch.unclean = false
			v.unclean.remove(ch)
		}
		v.resumeChunk(b, ch)
		ch.mu.Unlock()
		v.finishBatch(b)
	}
	return all
}

// reportReconciled tells the metadata servers when R5 is done: every replica is fenced, every open
// chunk reconciled. Then rebuilds may begin. Until then the renewals of the lease name the chunks
// that are not reconciled, so that the metadata servers can have all others rebuilt.
func (v *Volume) reportReconciled(list []*chunkState) {
	if v.reconciled.Load() {
		return
	}
	var unreconciled []uint32
	awaitsRebuild := false
	for _, ch := range list {
		ch.mu.Lock()
		if ch.needs&(needFence|needReconcile) != 0 && !ch.opened {
			unreconciled = append(unreconciled, ch.index)
		} else if ch.belowMin && ch.parked.head != nil {
			awaitsRebuild = true
		}
		ch.mu.Unlock()
	}
	if len(unreconciled) > 0 {
		if before := v.unreconciled.Swap(&unreconciled); awaitsRebuild && (before == nil || len(unreconciled) < len(*before)) {
			v.c.renewSoon()
		}
		return
	}
	ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
	defer cancel()
	if _, err := v.c.meta.Settled(ctx, &metapb.SettledRequest{Client: v.c.me, File: v.file, Epoch: v.epoch}); err != nil {
		v.warner.warn(v.log, "cannot report reconciled chunks", "error", err)
		return
	}
	v.reconciled.Store(true)
	v.unreconciled.Store(nil)
}
