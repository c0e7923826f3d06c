package blockstore

import (
	"context"
	"slices"

	"pstorage/meta/metapb"
)

// refreshMaps asks for the maps of chunks that need it, or have too few replicas.
func (v *Volume) refreshMaps(list []*chunkState) {
	var only []uint32
	for _, ch := range list {
		ch.mu.Lock()
		if ch.version != 0 && (ch.needs&needMap != 0 || ch.belowMin && ch.parked.head != nil || ch.tries > 0 && len(ch.insync) > 0 && !linksUp(ch.insync)) {
			only = append(only, ch.index)
		}
		ch.mu.Unlock()
	}
	for len(only) > 0 {
		n := min(len(only), mapBatch)
		if !v.refresh(only[:n]) {
			return
		}
		only = only[n:]
	}
}

func (v *Volume) refresh(only []uint32) bool {
	ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
	defer cancel()
	rep, err := v.c.getChunks(ctx, &metapb.GetChunksRequest{File: v.file, Only: only, Awaited: v.awaited(only)})
	if err != nil {
		v.warner.warn(v.log, "cannot refresh the chunk map", "error", err)
		return false
	}
	v.applyMaps(rep.Chunks, rep.Servers)
	unreported := uint64(0)
	if rep.Unheard > 0 {
		unreported = rep.Losses
	}
	v.losses.unreported.Store(unreported)
	for _, i := range only {
		ch := v.table.get(i)
		ch.mu.Lock()
		ch.needs &^= needMap
		ch.mu.Unlock()
	}
	return true
}

// awaited returns those of the chunks that requests wait for.
func (v *Volume) awaited(indices []uint32) []uint32 {
	return slices.DeleteFunc(slices.Clone(indices), func(index uint32) bool {
		ch := v.table.get(index)
		ch.mu.Lock()
		defer ch.mu.Unlock()
		return ch.parked.head == nil
	})
}

// applyMaps applies the maps that the metadata servers have sent.
func (v *Volume) applyMaps(chunks []*metapb.Chunk, servers []*metapb.Server) {
	v.addAddresses(servers)
	for _, m := range chunks {
		v.applyMap(m)
	}
}

// applyMap applies one chunk's map. If the version is new, it is bumped on all members before
// anything else is sent to them, and calls sent under the old version are sent again (R4).
func (v *Volume) applyMap(m *metapb.Chunk) {
	ch := v.table.get(m.Index)
	ch.mu.Lock()
	defer ch.mu.Unlock()
	if m.Version < ch.version || m.Version == ch.version && len(m.Insync) < len(ch.insync) {
		return // a later answer was handled first
	}
	if ch.version != 0 && m.Version > ch.version {
		v.need(ch, needBump)
	}
	if ch.version == 0 && m.Version != 0 {
		v.chunks.Add(1)
	}
	moved := m.Version > ch.version
	v.compareLosses(ch, m)
	old := append(append([]*volumeServer(nil), ch.insync...), ch.syncing...)
	insync := v.serversOf(m.Insync)
	if ch.version != 0 && slices.ContainsFunc(insync, func(vs *volumeServer) bool { return !slices.Contains(ch.insync, vs) }) {
		ch.promoted = v.c.now() + int64(promotionGrace)
	}
	ch.version, ch.insync, ch.syncing = m.Version, insync, v.serversOf(m.Syncing)
	ch.belowMin = len(ch.insync) < int(v.minReplicas.Load())
	if moved {
		ch.stuck, ch.vanished = false, false
		ch.clearAnsweredDrops()
	}
	ch.members(func(vs *volumeServer) {
		if !slices.Contains(old, vs) {
			vs.link.reconsider() // the metadata servers have seen it lately
		}
		if !vs.fenced.Load() {
			v.need(ch, needFence)
		}
		if !vs.link.hasAddress() {
			v.need(ch, needMap)
		}
	})
}

// setMinReplicas sets how many replicas in sync a chunk needs to be written.
func (v *Volume) setMinReplicas(a *metapb.Attributes) {
	least := int32(max(a.GetReplicasMin(), 1))
	if a == nil || v.minReplicas.Swap(least) == least {
		return
	}
	v.table.each(func(ch *chunkState) bool {
		ch.mu.Lock()
		ch.belowMin = ch.version != 0 && len(ch.insync) < int(least)
		ch.mu.Unlock()
		return true
	})
	v.retryRepairs()
}
