package fsm

import (
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// putFound changes a chunk to match the replicas that chunk servers have, where recovered metadata
// miss that (R13found): the members are the servers with the newest version. Some writes may be
// missing from all of them, so it counts as a loss.
func (tx *txn) putFound(k ChunkKey, old *Chunk, ch *fsmpb.Change, p Policy) (Chunk, error) {
	if ch.FoundVersion <= old.Version || uint64(k.Index) >= MaxSize/p.ChunkSize {
		return old.clone(), fmt.Errorf("chunk %d.%d: found at version %d: %w", k.File, k.Index, ch.FoundVersion, ErrInvalid)
	}
	next := old.clone()
	next.Departures = nil // the metadata has missed changes of the chunk
	for _, s := range old.Members() {
		next.leave(s, false)
	}
	if err := tx.enter(k, &next, ch.Found); err != nil {
		return old.clone(), err
	}
	next.Version = ch.FoundVersion
	next.Losses++
	if old.Version == 0 {
		old = nil
	}
	tx.putChunk(k, old, &next, p)
	return next, nil
}

// Lacks tells whether a file that the state does not have may have been created after the recovered
// metadata were last up to date.
func (v *View) Lacks(file uint64) bool { return v.lacks(file) }

func (tx *txn) lacks(file uint64) bool {
	known := number(tx.cluster.Get(knownKey))
	return known != 0 && file > known && file <= number(tx.cluster.Get(lastNodeKey)) && tx.node(file) == nil
}

// addFoundFile adds a file of which chunk servers have chunks. Its name and its snapshots are lost,
// so all of its layers belong to the last one. Its last holder is unknown, and may have left writes
// in flight.
func (tx *txn) addFoundFile(id uint64, found *fsmpb.FoundFile, last uint32) (*fsmpb.Node, error) {
	if !tx.lacks(id) {
		return nil, fmt.Errorf("file %d: %w", id, ErrNotFound)
	}
	own := &fsmpb.Attributes{ChunkSize: found.ChunkSize}
	if err := checkAttributes(own); err != nil || found.ChunkSize == 0 {
		return nil, fmt.Errorf("file %d: chunks of %d bytes: %w", id, found.ChunkSize, ErrInvalid)
	}
	name := foundName(tx, id)
	n := &fsmpb.Node{Parent: Root, Name: name, ChunkSize: found.ChunkSize, Created: found.Created,
		Layers: []uint32{max(last, 1)}, Epoch: number(tx.cluster.Get(epochKey))}
	tx.putNode(id, n)
	tx.put(tx.names, nameKeyOf(Root, name), nodeKey(id))
	return n, nil
}

// foundName returns a free name in the root directory for a file that has lost its own.
func foundName(tx *txn, id uint64) string {
	name := fmt.Sprintf("recovered-%d", id)
	for tx.names.Get(nameKeyOf(Root, name)) != nil {
		name += "-"
	}
	return name
}

// isBehind tells whether a file was used after the state was last up to date: chunk servers have
// heard of a later lease, or of an unknown layer.
func isBehind(n *fsmpb.Node, epoch uint64, layer uint32) bool {
	return epoch > n.Epoch || layer > n.Layers[len(n.Layers)-1]
}

// applyReported treats a file as one that an unknown holder has left: it has no holder now, and its
// replicas may differ in the last layer, where writes were in flight (R5).
func (tx *txn) applyReported(file uint64, n *fsmpb.Node, h *fsmpb.Heard) {
	if h == nil || !isBehind(n, h.Epoch, h.Layer) {
		return
	}
	if h.Layer > n.Layers[len(n.Layers)-1] {
		tx.goOnIn(h.Layer, file, n)
	}
	n.Holder, n.Clean, n.Epoch, n.ReconciledEpoch = nil, false, max(n.Epoch, h.Epoch), 0
	tx.putNode(file, n)
}

// growToCover extends a file to the end of a chunk that was found: the file has grown after the
// state was last up to date. Quotas do not prevent that.
func (tx *txn) growToCover(file uint64, n *fsmpb.Node, index uint32) {
	size := (uint64(index) + 1) * n.ChunkSize
	if size-n.ChunkSize < charged(n) {
		return
	}
	if isLinked(n) {
		tx.recount(n.Parent, charged(n), size)
	}
	n.Size, n.Capacity = size, 0
	tx.putNode(file, n)
}
