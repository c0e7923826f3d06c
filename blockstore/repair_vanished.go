package blockstore

import (
	"fmt"
	"slices"

	"pstorage/blockstore/block"
	"pstorage/cs/chunk"
	"pstorage/cs/wire"
	"pstorage/meta/metapb"
)

// errVanished fails a request for a chunk that the metadata lists and none of its servers has.
var errVanished = fmt.Errorf("%w: the data is missing on all of its chunk servers; if mds-recover has brought back a deleted volume "+
	`or snapshot, delete it again, and otherwise follow the advice of "pstorage stat"`, block.ErrIO)

// failVanished fails the waiting requests of those chunks that all of their servers deny having.
// While one is down, the requests keep waiting, because it may have the data.
func (v *Volume) failVanished(suspects []*chunkState) {
	for list := range slices.Chunk(suspects, mapBatch) {
		denied := v.deniedByAll(list)
		var indices []uint32
		for ch := range denied {
			indices = append(indices, ch.index)
		}
		if slices.Sort(indices); len(indices) == 0 || !v.refresh(indices) { // the chunks may have moved meanwhile
			continue
		}
		for _, ch := range list {
			b := v.newBatch()
			ch.mu.Lock()
			if version, is := denied[ch]; is && version == ch.version {
				v.warner.warn(v.log, "requests fail", "chunk", ch.index, "error", errVanished)
				ch.dropRequests, ch.stuck, ch.tries, ch.vanished = nil, false, 0, true
				v.failParked(b, ch, errVanished, func(*fragment) bool { return true })
			}
			ch.mu.Unlock()
			v.finishBatch(b)
		}
	}
}

// deniedByAll asks all servers of some chunks, since a read asks only one. It returns the chunks
// that none has, with their versions.
func (v *Volume) deniedByAll(list []*chunkState) map[*chunkState]uint64 {
	var x exchange
	denied, about := map[*chunkState]uint64{}, map[*call]*chunkState{}
	for _, ch := range list {
		ch.mu.Lock()
		servers := slices.DeleteFunc(slices.Clone(ch.insync), func(vs *volumeServer) bool { return vs.dropped.Load() })
		if _, asked := denied[ch]; !asked && len(servers) > 0 && linksUp(servers) {
			denied[ch] = ch.version
			for _, vs := range servers {
				about[x.add(v, vs, wire.Call{Op: wire.OpTable, Chunk: chunk.ID{File: v.file, Index: ch.index}, Layer: v.layer.Load(),
					Version: ch.version, Length: block.Size})] = ch
			}
		}
		ch.mu.Unlock()
	}
	x.run(v)
	for _, c := range x.calls {
		if c.Err != nil || c.Status != wire.NoChunk {
			delete(denied, about[c])
		}
	}
	return denied
}

func (v *Volume) statesOf(maps []*metapb.Chunk) (list []*chunkState) {
	for _, m := range maps {
		list = append(list, v.table.get(m.Index))
	}
	return list
}

// waitingForDropped returns the chunks whose requests wait for a server that never returns. Until
// that is fenced, no request reaches the others.
func waitingForDropped(list []*chunkState) []*chunkState {
	return slices.DeleteFunc(slices.Clone(list), func(ch *chunkState) bool {
		ch.mu.Lock()
		defer ch.mu.Unlock()
		return ch.parked.head == nil || !slices.ContainsFunc(ch.insync, func(vs *volumeServer) bool { return vs.dropped.Load() })
	})
}
