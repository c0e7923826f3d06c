package fsm

import (
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// A chunk spans all layers of its file, and stays on record when a rollback discards the only layer
// that has used it. So each snapshot records how many chunks its file had. Files never lose chunks,
// so that number covers the snapshot's layer and all below it.

// snapshotChunksLevel: snapshots record the chunks of their files (Snapshot.chunks).
const snapshotChunksLevel = 16

// snapshotChunks returns how many chunks of its file can hold data of a snapshot.
func snapshotChunks(tx *txn, s *fsmpb.Snapshot) uint64 {
	if s.Chunks != nil {
		return *s.Chunks
	}
	return tx.fileCounts(s.File).Chunks
}

// SnapshotBytes returns the bytes of the chunks that can hold data of a snapshot, without those of
// its file's parent.
func SnapshotBytes(v *View, s *fsmpb.Snapshot) uint64 {
	n := v.node(s.File)
	return min(snapshotChunks(v.txn, s)*n.GetChunkSize(), n.GetSize())
}

// newestSnapshot returns the last snapshot of a file that accept takes, or nil.
func newestSnapshot(tx *txn, file uint64, n *fsmpb.Node, accept func(*fsmpb.Snapshot) bool) *fsmpb.Snapshot {
	for _, layer := range slices.Backward(n.GetLayers()) {
		if s := tx.snapshot(tx.layers.Get(layerKey(file, layer))); s != nil && accept(s) {
			return s
		}
	}
	return nil
}

// earlierChunks returns File.EarlierChunks. It omits what only the trash or other volumes keep.
func earlierChunks(tx *txn, volume uint64) (chunks uint64) {
	states := tx.statesOf(volume)
	if len(states) == 1 {
		return 0
	}
	read := map[uint64]uint64{} // chunks by file
	follow := func(s *fsmpb.Snapshot) {
		for ; s != nil && slices.Contains(states, s.File); s = tx.parent(tx.node(s.File)) {
			before, followed := read[s.File]
			read[s.File] = max(before, snapshotChunks(tx, s))
			if followed {
				return
			}
		}
	}
	follow(tx.parent(tx.node(volume)))
	for _, file := range states[:len(states)-1] {
		follow(newestSnapshot(tx, file, tx.node(file), func(s *fsmpb.Snapshot) bool { return !s.Deleting }))
	}
	for _, n := range read {
		chunks += n
	}
	return chunks
}

// AllocatedBytes returns the bytes of a file's chunks.
func (v *View) AllocatedBytes(file uint64) uint64 { return v.allocated(file) }

// allocated returns the bytes of a file's chunks. Of a retired state, only its snapshots remain.
func (tx *txn) allocated(file uint64) uint64 {
	n, chunks := tx.node(file), tx.fileCounts(file).Chunks
	if n.GetReplacedBy() != 0 {
		if s := newestSnapshot(tx, file, n, func(*fsmpb.Snapshot) bool { return true }); s != nil {
			chunks = snapshotChunks(tx, s)
		}
	}
	return min(chunks*n.GetChunkSize(), n.GetSize())
}
