package blockstore

import (
	"pstorage/cs/storeapi"
	"pstorage/cs/wire"
)

// bumpAll bumps the version of chunks on all of their members (R4).
func (v *Volume) bumpAll(list []*chunkState) {
	bumps := map[*volumeServer][]*chunkState{}
	versions := map[*chunkState]uint64{}
	for _, ch := range list {
		ch.mu.Lock()
		if ch.needs&needBump != 0 && ch.needs&(needMap|needFence) == 0 && len(versions) < bumpBatch {
			versions[ch] = ch.version
			ch.members(func(vs *volumeServer) { bumps[vs] = append(bumps[vs], ch) })
		}
		ch.mu.Unlock()
	}
	if len(versions) == 0 {
		return
	}
	failed := v.bumpOn(bumps, versions)
	for ch, version := range versions {
		ch.mu.Lock()
		if ch.version == version && !failed[ch] {
			ch.needs &^= needBump
		}
		ch.mu.Unlock()
	}
}

// bumpOn sends the new versions to all servers at once. If a server's answer is not OK, it is asked
// about each chunk alone.
func (v *Volume) bumpOn(bumps map[*volumeServer][]*chunkState, versions map[*chunkState]uint64) map[*chunkState]bool {
	failed := map[*chunkState]bool{}
	var first, second exchange
	about := map[*call][]*chunkState{}
	for vs, list := range bumps {
		about[first.add(v, vs, v.bumpCall(list, versions))] = list
	}
	sent := v.c.now()
	first.run(v)
	v.noteDelay(first.calls, sent)
	for _, c := range first.calls {
		list := about[c]
		switch {
		case c.Err == nil && c.Status == wire.OK:
		case c.Err == nil && len(list) > 1:
			for _, ch := range list {
				about[second.add(v, c.vs, v.bumpCall([]*chunkState{ch}, versions))] = []*chunkState{ch}
			}
		default:
			v.notBumped(c, list, versions, failed)
		}
	}
	second.run(v)
	for _, c := range second.calls {
		if c.Err != nil || c.Status != wire.OK {
			v.notBumped(c, about[c], versions, failed)
		}
	}
	return failed
}

func (v *Volume) bumpCall(list []*chunkState, versions map[*chunkState]uint64) wire.Call {
	entries := make([]storeapi.ChunkVersion, len(list))
	for i, ch := range list {
		entries[i] = storeapi.ChunkVersion{Index: ch.index, Version: versions[ch]}
	}
	return wire.Call{Op: wire.OpBump, Body: wire.AppendChunkVersions(nil, entries)}
}

// notBumped handles a server's refusal to bump the version of these chunks. They still need it.
func (v *Volume) notBumped(c *call, list []*chunkState, versions map[*chunkState]uint64, failed map[*chunkState]bool) {
	for _, ch := range list {
		failed[ch] = true
		if c.Err == nil {
			ch.mu.Lock()
			v.handleStatusAt(ch, versions[ch], c)
			ch.mu.Unlock()
		}
	}
}

// handleStatusAt is handleStatus for a call without a fragment.
func (v *Volume) handleStatusAt(ch *chunkState, version uint64, c *call) {
	v.handleStatus(ch, &fragment{version: version, tries: badSumTries}, c)
}
