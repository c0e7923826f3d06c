package fsm

import (
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// Prefixes in the cluster bucket, each followed by a file; part of the format.
const (
	lostWritesPrefix    = "lost-writes/"
	writesThroughPrefix = "writes-through/" // the value is the epoch of a lease
)

// LostWrites is the table of the files that may have lost acknowledged writes (R9loss), until an
// administrator accepts that. It leaves out the files whose holder is known to have cached none.
// That knowledge is stored too, because the leader may lose power with the chunk servers.
type LostWrites struct{ tx *txn }

// LostWrites returns the table of lost writes.
func (v *View) LostWrites() LostWrites { return LostWrites{v.txn} }

func lostWritesKey(file uint64) []byte { return append([]byte(lostWritesPrefix), nodeKey(file)...) }

func writesThroughKey(file uint64) []byte {
	return append([]byte(writesThroughPrefix), nodeKey(file)...)
}

// Files returns the files in the table.
func (t LostWrites) Files() (files []uint64) {
	for _, key := range keysWith(t.tx.cluster, []byte(lostWritesPrefix)) {
		files = append(files, number(key[len(lostWritesPrefix):]))
	}
	return files
}

// ThroughEpoch returns the epoch of the last holder that confirmed that it caches no writes, or 0.
func (t LostWrites) ThroughEpoch(file uint64) uint64 {
	return number(t.tx.cluster.Get(writesThroughKey(file)))
}

// AllDurable reports whether every acknowledged write of a file is known to be durable. It needs
// the confirmation of the last holder that has reconciled the file, which a successor cannot do
// before a loss is recorded.
func (t LostWrites) AllDurable(file uint64, n *fsmpb.Node) bool {
	epoch := t.ThroughEpoch(file)
	return epoch != 0 && epoch == n.GetReconciledEpoch() && metapb.WritesThrough(t.tx.servingAttributes(n).WriteCache, n.Target != "")
}

func (t LostWrites) setWritesThrough(l *scrubpb.LossChange_Lease) {
	if l.Epoch == 0 || t.tx.node(l.File) == nil {
		t.tx.delete(t.tx.cluster, writesThroughKey(l.File))
		return
	}
	t.tx.put(t.tx.cluster, writesThroughKey(l.File), nodeKey(l.Epoch))
}

// add notes that no replica of a chunk is known to have kept its unflushed writes.
func (t LostWrites) add(file uint64, n *fsmpb.Node) {
	if LostChunks(t).Stored() && !n.Copying && !t.AllDurable(file, n) {
		t.tx.put(t.tx.cluster, lostWritesKey(file), []byte{1})
		t.tx.count([]byte(lossRevisionKey))
	}
}

func (t LostWrites) acknowledge(volumes []uint64) {
	for _, file := range t.Files() {
		if _, listed := slices.BinarySearch(volumes, t.tx.volumeOf(file)); listed {
			t.tx.delete(t.tx.cluster, lostWritesKey(file))
			t.tx.count([]byte(lossRevisionKey))
		}
	}
}

func (t LostWrites) forget(file uint64) {
	t.tx.delete(t.tx.cluster, lostWritesKey(file))
	t.tx.delete(t.tx.cluster, writesThroughKey(file))
}
