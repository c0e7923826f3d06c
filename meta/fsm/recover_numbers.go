package fsm

import (
	"encoding/binary"
	"math"

	"pstorage/meta/fsm/fsmpb"
)

// skipNumbers skips numbers that the lost servers may have given after the surviving one last heard
// of them: of files, targets, chunk servers, layers, and epochs of leases. Chunk servers for ever
// refuse requests with a lower epoch than they have heard of. Versions of chunks stay as they are:
// recovery compares them to find replicas that were dropped in the lost changes (recovery.follow).
func (tx *txn) skipNumbers(by uint64) {
	if by == 0 {
		return
	}
	raise := func(key []byte, by uint64) {
		tx.put(tx.cluster, key, nodeKey(number(tx.cluster.Get(key))+by))
	}
	// A chunk server that was down may still have files that an earlier recovery has missed.
	if tx.level() < ReviewLevel || tx.cluster.Get(knownKey) == nil {
		tx.put(tx.cluster, knownKey, nodeKey(number(tx.cluster.Get(lastNodeKey))))
	}
	raise(layersKey, layersSkipped)
	raise(lastNodeKey, by)
	raise(lastTargetKey, by)
	raise(epochKey, by)
	raise(lastPackKey, by<<10)   // each write can lead to a new pack
	raise(lastServerKey, by>>10) // people use these numbers, so fewer are skipped
	tx.put(tx.cluster, skippedPackKey, nodeKey(number(tx.cluster.Get(lastPackKey))))
}

// layersSkipped is more than the number of snapshots that the lost servers can have taken of one
// file since the surviving one last heard of them.
const layersSkipped = 1 << 16

// layerAfter returns the number of a new layer after a file's last one. It is above all layers that
// lost servers may have begun, so that a late write to one of those ends up in no layer.
func (tx *txn) layerAfter(last uint32) uint32 {
	return uint32(min(max(uint64(last), number(tx.cluster.Get(layersKey)))+1, math.MaxUint32))
}

// goOnIn makes a file continue in a layer that began with a lost snapshot. Its last known layer
// becomes the layer of a deleted snapshot. So package merge merges it into the new one, with all
// layers that chunk servers have in between.
func (tx *txn) goOnIn(layer uint32, file uint64, n *fsmpb.Node) {
	at := len(n.Layers) - 1
	last := n.Layers[at]
	if n.Flattening || tx.countSnapshots(file, n) >= MaxSnapshots { // no further snapshot is possible: the layer becomes an unnamed part of the new one
		n.Layers[at] = layer
		return
	}
	tx.putSnapshot(&fsmpb.Snapshot{Id: lostSnapshotID(file, last), File: file, Layer: last,
		Parent: tx.newestSeenSnapshot(file, n), Size: n.Size, Losses: n.Losses, Deleting: true})
	n.Layers = append(n.Layers, layer)
}

// lostSnapshotID makes an id that is no UUID, and is different for every layer.
func lostSnapshotID(file uint64, layer uint32) []byte {
	return binary.BigEndian.AppendUint32(append(nodeKey(file), "leap"...), layer)
}
