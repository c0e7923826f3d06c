package blockstore

import (
	"slices"

	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// isAbsent reports whether a server is down or restarting, and shows no other fault. Its replicas
// stay current until their chunks are written, so a reboot need not cause a resync of all of them.
// A server that accepts calls and then hangs is not absent: it would delay one chunk after another.
func (vs *volumeServer) isAbsent() bool {
	if vs.dropAll.Load() != nil || vs.dropped.Load() || vs.link.unresponsive.Load() {
		return false
	}
	return vs.link.absent.Load() || vs.link.is(linkUp) && !vs.fenced.Load()
}

// unflushedOn returns the chunks for which a flush needs the server (R9absent). Those that were
// written lately count too, because a write may be in flight.
func (v *Volume) unflushedOn(vs *volumeServer) (list []*chunkState) {
	flushed := v.losses.flushed.Load()
	if vs.unverified.Load() { // later rounds may have passed torn blocks (R9early)
		flushed = vs.verifiedAt.Load()
	}
	v.table.each(func(ch *chunkState) bool {
		ch.mu.Lock()
		defer ch.mu.Unlock()
		changed := ch.unclean || max(ch.unflushed, ch.inherited) > flushed || ch.needs&(needFence|needReconcile) != 0
		if changed && ch.has(vs) && !v.opt.leftOut.Has(rules.R9absent) {
			list = append(list, ch)
		}
		return true
	})
	return list
}

// dropAbsent drops an absent server from the chunks that cannot continue with it.
func (v *Volume) dropAbsent(inRepair []*chunkState, vs *volumeServer, why string) {
	blocked := v.unclean.list() // these will be written again, or marked clean
	if v.flusher.waitsFor(vs) {
		blocked = v.unflushedOn(vs)
	}
	blocked = slices.Concat(blocked, inRepair)
	for needed := range slices.Chunk(indicesOn(vs, blocked), mapBatch) {
		if v.drop(vs, &metapb.DropRequest{All: true, Needed: needed, Reason: why}) == nil {
			return
		}
	}
	// A server that is still listed may be back at another address. Or it was dropped earlier, which a
	// leader that drops all of its replicas does not report.
	for left := range slices.Chunk(indicesOn(vs, blocked), mapBatch) {
		if !v.refresh(left) {
			return
		}
	}
}

// indicesOn returns those of the chunks that have the server as a member, each once and in order.
func indicesOn(vs *volumeServer, list []*chunkState) (indices []uint32) {
	for _, ch := range list {
		ch.mu.Lock()
		if ch.has(vs) {
			indices = append(indices, ch.index)
		}
		ch.mu.Unlock()
	}
	slices.Sort(indices)
	return slices.Compact(indices)
}
