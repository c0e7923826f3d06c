package blockstore

import (
	"context"
	"slices"

	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

// dropChunks asks the metadata servers to drop the failed replicas of single chunks. It returns the
// chunks with a missing replica that no other can replace.
func (v *Volume) dropChunks(list []*chunkState) (irreplaceable []*chunkState) {
	type key struct {
		vs   *volumeServer
		what failure

		mayRepair bool
	}
	groups := map[key][]uint32{}
	for _, ch := range list {
		ch.mu.Lock()
		kept := ch.dropRequests[:0]
		for _, c := range ch.dropRequests {
			if ch.has(c.vs) {
				kept = append(kept, c)
				k := key{c.vs, c.reason, c.mayRepair()}
				groups[k] = append(groups[k], ch.index)
			}
		}
		ch.dropRequests = kept
		ch.mu.Unlock()
	}
	for k, all := range groups {
		for indices := range slices.Chunk(all, mapBatch) {
			rep := v.drop(k.vs, &metapb.DropRequest{Indices: indices, Reason: k.what.String(), Corrupt: k.what == failedSum, MayRepair: k.mayRepair})
			for _, index := range rep.GetRepairing() {
				v.table.get(index).forgetRepairable(k.vs)
			}
			for _, m := range rep.GetRefused() {
				ch := v.table.get(m.Index)
				if v.dropRefused(ch, k.vs); k.what == failedMissing {
					irreplaceable = append(irreplaceable, ch)
				}
			}
		}
	}
	return irreplaceable
}

// forgetRepairable ends the request to drop a replica that is being repaired.
func (ch *chunkState) forgetRepairable(vs *volumeServer) {
	ch.mu.Lock()
	defer ch.mu.Unlock()
	ch.dropRequests = slices.DeleteFunc(ch.dropRequests, func(c dropRequest) bool { return c.vs == vs && c.mayRepair() })
}

func (k failure) String() string {
	switch k {
	case failedSum:
		return "checksum mismatch"
	case failedSpace:
		return "no space"
	case failedMissing:
		return "replica is missing"
	}
	return metapb.ReasonIOError
}

// drop sends one request to drop replicas, and applies the maps in the answer. It returns nil if
// the call failed.
func (v *Volume) drop(vs *volumeServer, req *metapb.DropRequest) *metapb.DropReply {
	req.Client, req.File, req.Epoch, req.Server = v.c.me, v.file, v.epoch, vs.id
	ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
	defer cancel()
	rep, err := v.c.meta.Drop(ctx, req)
	if err != nil {
		v.warner.warn(v.log, "cannot drop replicas", "server", vs.id, "reason", req.Reason, "error", err)
		return nil
	}
	v.metrics.dropped.Add(int64(len(rep.Dropped)))
	if len(rep.Dropped) == 0 && req.Reason == metapb.ReasonSlow { // the server is only busy, or is needed
		return rep
	}
	if len(rep.Dropped)+len(rep.Refused) == 0 && len(rep.Repairing) > 0 {
		return rep
	}
	if len(rep.Dropped) == 0 && len(rep.Refused) > 0 {
		v.warner.warn(v.log, "cannot drop replicas because no other healthy replica exists, or the server is back",
			"server", vs.id, "reason", req.Reason, "refused", len(rep.Refused))
		v.applyMaps(rep.Refused, nil)
		return rep
	}
	about := []any{"server", vs.id, "reason", req.Reason, "dropped", len(rep.Dropped), "refused", len(rep.Refused)}
	if len(req.Needed) > 0 { // this repeats for each chunk that is written during an outage
		v.warner.warn(v.log, "replicas dropped", about...)
	} else {
		v.log.Warn("replicas dropped", about...)
	}
	v.applyMaps(rep.Dropped, nil)
	v.applyMaps(rep.Refused, nil)
	return rep
}

// dropRefused handles the metadata servers' refusal to drop a replica because there is no other
// good one. If the chunk has other replicas, one of them may come back, so requests go on waiting.
// If this is the only replica, the requests that it has failed under the current map fail. Those
// that it failed under an older one are sent to it again first, as that may have been long ago.
func (v *Volume) dropRefused(ch *chunkState, vs *volumeServer) {
	b := v.newBatch()
	ch.mu.Lock()
	var why failure
	for i := range ch.dropRequests {
		if c := &ch.dropRequests[i]; c.vs == vs {
			why, c.refused = c.reason, true
		}
	}
	if len(ch.insync) == 1 && ch.insync[0] == vs {
		ch.dropRequests = nil
		if ch.stuck = why == failedMissing; !ch.stuck {
			v.failParked(b, ch, why.outcome(), func(f *fragment) bool { return f.failure != 0 && f.failedServer == vs && f.version == ch.version })
		}
	}
	ch.mu.Unlock()
	v.finishBatch(b)
}

// awaitDrops waits until the metadata servers have answered all requests to drop a replica. Only
// this client knows of the damage that it has read (R10).
func (v *Volume) awaitDrops() {
	ctx, cancel := context.WithTimeout(v.ctx, rpcTimeout)
	defer cancel()
	for v.awaitsDrop() && ctx.Err() == nil && !v.lease.lost.Load() {
		v.sleep(firstBackoff)
	}
}

// awaitsDrop reports whether the metadata servers have yet to answer a request to drop a replica.
func (v *Volume) awaitsDrop() bool {
	for _, ch := range v.chunksInRepair() {
		ch.mu.Lock()
		waits := ch.awaitsDrop()
		ch.mu.Unlock()
		if waits {
			return true
		}
	}
	return false
}

// dropServers drops the replicas of a server that cannot be reached or has failed, if requests,
// repairs or a flush wait for it (R4). A server that is only absent keeps its idle chunks.
func (v *Volume) dropServers(list []*chunkState) {
	for _, vs := range v.allServers() {
		why := v.reasonToDrop(vs)
		if why == "" || v.opt.leftOut.Has(rules.R5perchunk) || !v.isWaitedFor(list, vs) {
			continue
		}
		if vs.isAbsent() {
			v.dropAbsent(list, vs, why)
			continue
		}
		rep := v.drop(vs, &metapb.DropRequest{All: true, Reason: why})
		if rep == nil {
			continue
		}
		v.refreshUndropped(vs, rep.Refused)
		if len(rep.Refused) == 0 {
			vs.refusedSince = 0
		} else if vs.link.is(linkDead) { // it may be back at another address, and a flush has no chunk in repair that would find out
			v.refresh([]uint32{rep.Refused[0].Index})
		}
		if vs.dropped.Load() && v.flusher.waitsFor(vs) {
			v.failVanished(v.statesOf(rep.Refused))
		}
		if why := vs.dropAll.Load(); why != nil {
			v.judgeServer(vs, why.among(rep.Refused))
		}
	}
}

// judgeServer decides whether all replicas of a server still have to be dropped. They need not once
// all that may have failed are dropped. If one of them is the chunk's only replica, the flush that
// waits for it fails. left are the chunks that the metadata servers refused to drop the server
// from.
func (v *Volume) judgeServer(vs *volumeServer, left []*metapb.Chunk) {
	switch {
	case len(left) == 0:
		vs.dropAll.Store(nil)
	case vs.link.is(linkUp) && v.hasOnlyReplica(left, vs):
		vs.dropAll.Store(nil)
		v.flusher.resume(v.named(failedIO.outcome()))
	}
}

// among returns those of the chunks that the reason may concern.
func (c *dropReason) among(chunks []*metapb.Chunk) (out []*metapb.Chunk) {
	for _, m := range chunks {
		if c.chunk == 0 || c.chunk == uint64(m.Index)+1 {
			out = append(out, m)
		}
	}
	return out
}

// refreshUndropped asks for the maps of chunks that have the server as a member here, but that the
// metadata servers did not mention in their answer. They have dropped the server from these
// already. Without the new map, requests would wait for it for ever.
func (v *Volume) refreshUndropped(vs *volumeServer, refused []*metapb.Chunk) {
	known := make(map[uint32]bool, len(refused))
	for _, m := range refused {
		known[m.Index] = true
	}
	v.table.each(func(ch *chunkState) bool {
		ch.mu.Lock()
		defer ch.mu.Unlock()
		if ch.has(vs) && !known[ch.index] {
			v.need(ch, needMap)
		}
		return true
	})
}

// hasOnlyReplica reports whether the server has the only replica of one of the chunks.
func (v *Volume) hasOnlyReplica(chunks []*metapb.Chunk, vs *volumeServer) bool {
	return slices.ContainsFunc(chunks, func(m *metapb.Chunk) bool { return len(m.Insync) == 1 && m.Insync[0] == vs.id })
}

func (v *Volume) reasonToDrop(vs *volumeServer) string {
	if why := vs.dropAll.Load(); why != nil {
		return why.why
	}
	switch {
	case vs.link.is(linkDead):
		return metapb.ReasonUnanswered
	case vs.refusedSince != 0 && v.c.now()-vs.refusedSince > int64(admissionGrace):
		return metapb.ReasonNotAdmitted
	}
	return ""
}

// isWaitedFor reports whether a chunk in repair, or a flush, waits for the server. Reads go to
// another replica instead. But each is held up first if the server is unresponsive, so that counts,
// too.
func (v *Volume) isWaitedFor(list []*chunkState, vs *volumeServer) bool {
	if v.flusher.waitsFor(vs) || vs.link.unresponsive.Load() {
		return v.isMember(vs)
	}
	for _, ch := range list {
		ch.mu.Lock()
		yes := ch.has(vs)
		ch.mu.Unlock()
		if yes {
			return true
		}
	}
	return false
}
