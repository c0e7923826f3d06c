package fsm

import (
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// Prefixes in the cluster bucket, each followed by a file; part of the format. The value of a
// mark is the lowest layer that it may concern.
const (
	lostWritesPrefix    = "lost-writes/"
	tornPrefix          = "torn-blocks/"
	unrecordedPrefix    = "unrecorded-chunks/"
	writesThroughPrefix = "writes-through/" // the value is the epoch of a lease
)

// LostWrites is the table of the files that may have lost acknowledged writes (R9loss), until an
// administrator accepts that. It leaves out the files whose holder is known to have cached none.
// That knowledge is stored too, because the leader may lose power with the chunk servers.
//
// It also has the files with torn blocks that were kept after a crash (R6), which may be corrupt,
// and those with a chunk of which recovered metadata has found only shards.
type LostWrites struct{ tx *txn }

// LostWrites returns the table of lost writes.
func (v *View) LostWrites() LostWrites { return LostWrites{v.txn} }

func prefixedKey(prefix string, file uint64) []byte { return append([]byte(prefix), nodeKey(file)...) }

func writesThroughKey(file uint64) []byte { return prefixedKey(writesThroughPrefix, file) }

// Files returns the volumes that may have lost writes.
func (t LostWrites) Files() []uint64 { return t.volumes(lostWritesPrefix) }

// Torn returns the volumes with torn blocks that were kept.
func (t LostWrites) Torn() []uint64 { return t.volumes(tornPrefix) }

// Unrecorded returns the volumes that lack a chunk which only an orphaned pack has.
func (t LostWrites) Unrecorded() []uint64 { return t.volumes(unrecordedPrefix) }

func (t LostWrites) volumes(prefix string) []uint64 {
	ids := t.listed(prefix)
	for i, file := range ids {
		ids[i] = t.tx.volumeOf(file)
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// listed returns the marked files. It omits unfinished copies, which are abandoned instead.
func (t LostWrites) listed(prefix string) (files []uint64) {
	for _, key := range keysWith(t.tx.cluster, []byte(prefix)) {
		if file := number(key[len(prefix):]); !t.tx.node(file).GetCopying() {
			files = append(files, file)
		}
	}
	return files
}

// ThroughEpoch returns the epoch of the last holder that confirmed that it caches no writes, or 0.
func (t LostWrites) ThroughEpoch(file uint64) uint64 {
	return number(t.tx.cluster.Get(writesThroughKey(file)))
}

// Promised reports whether a holder has promised that every acknowledged write of a file is
// durable, and has bound all later holders. Recovered metadata may have missed a retraction.
func (t LostWrites) Promised(n *fsmpb.Node) bool {
	return metapb.IsPromise(n.GetPromise()) && n.ReconciledEpoch != 0 && n.Epoch >= number(t.tx.cluster.Get(epochKey))
}

// Accepts reports whether a promise or a retraction is news from a file's current holder. The
// numbers keep a delayed promise from overtaking its retraction.
func (t LostWrites) Accepts(p *scrubpb.LossChange_Promise) bool {
	n := t.tx.node(p.File)
	return n != nil && n.Epoch == p.Epoch && p.Number > n.Promise && (!metapb.IsPromise(p.Number) || n.ReconciledEpoch == n.Epoch)
}

func (t LostWrites) setPromise(p *scrubpb.LossChange_Promise) {
	if t.Accepts(p) {
		n := t.tx.node(p.File)
		n.Promise = p.Number
		t.tx.putNode(p.File, n)
	}
}

// AllDurable reports whether every acknowledged write of a file is known to be durable. Without a
// promise, it needs the confirmation of the last holder that has reconciled the file, which a
// successor cannot do before a loss is recorded.
func (t LostWrites) AllDurable(file uint64, n *fsmpb.Node) bool {
	epoch := t.ThroughEpoch(file)
	return t.Promised(n) ||
		epoch != 0 && epoch == n.GetReconciledEpoch() && metapb.WritesThrough(t.tx.servingAttributes(n).WriteCache, n.Target != "")
}

// NoneCached is AllDurable, but also holds for a closed file, and for a holder that has flushed
// and confirmed before it has reconciled all chunks.
func (t LostWrites) NoneCached(file uint64, n *fsmpb.Node) bool {
	epoch := t.ThroughEpoch(file)
	confirmed := n.ReconciledEpoch != 0 && epoch >= n.ReconciledEpoch // mds-recover resets ReconciledEpoch
	return n.Clean || t.Promised(n) || confirmed && metapb.WritesThrough(t.tx.servingAttributes(n).WriteCache, n.Target != "")
}

func (t LostWrites) setWritesThrough(l *scrubpb.LossChange_Lease) {
	if l.Epoch == 0 || t.tx.node(l.File) == nil {
		t.tx.delete(t.tx.cluster, writesThroughKey(l.File))
		return
	}
	t.tx.put(t.tx.cluster, writesThroughKey(l.File), nodeKey(l.Epoch))
}

// add notes that no replica of a chunk is known to have kept its unflushed writes or, if it is
// outdated, its durable ones.
func (t LostWrites) add(file uint64, n *fsmpb.Node, outdated bool) {
	if LostChunks(t).Stored() && !n.Copying && (outdated || !t.AllDurable(file, n)) {
		t.mark(lostWritesPrefix, file, FirstLayer)
	}
}

// addTorn marks a file whose kept blocks are unknown.
func (t LostWrites) addTorn(file uint64) {
	if t.tx.node(file) != nil {
		t.mark(tornPrefix, file, (&View{t.tx}).Unflushed(file))
		KeptBlocks(t).forget(file)
	}
}

func (t LostWrites) addUnrecorded(file uint64) {
	if n := t.tx.node(file); n == nil || n.Directory || n.Copying {
		return
	}
	for _, id := range append(t.tx.dependents(file), file) {
		t.mark(unrecordedPrefix, id, FirstLayer)
	}
}

func (t LostWrites) mark(prefix string, file uint64, layer uint32) {
	if !t.concerns(prefix, file, layer) {
		t.tx.put(t.tx.cluster, prefixedKey(prefix, file), nodeKey(uint64(layer)))
		t.tx.count([]byte(lossRevisionKey))
	}
}

// concerns reports whether a file has a mark in a layer or below it.
func (t LostWrites) concerns(prefix string, file uint64, layer uint32) bool {
	lowest := t.tx.cluster.Get(prefixedKey(prefix, file))
	return lowest != nil && number(lowest) <= uint64(layer)
}

// inherit marks a file that reads or has copied suspect data of its parents, which it may outlive.
func (t LostWrites) inherit(file uint64, n *fsmpb.Node) {
	for _, s := range t.tx.chain(t.tx.parent(n)) {
		for _, prefix := range []string{tornPrefix, unrecordedPrefix} {
			if t.concerns(prefix, s.File, s.Layer) {
				t.mark(prefix, file, FirstLayer)
				KeptBlocks(t).forget(file)
			}
		}
	}
}

func (t LostWrites) acknowledge(volumes []uint64) {
	for _, prefix := range []string{lostWritesPrefix, tornPrefix, unrecordedPrefix} {
		for _, file := range t.listed(prefix) {
			if _, listed := slices.BinarySearch(volumes, t.tx.volumeOf(file)); listed {
				t.tx.delete(t.tx.cluster, prefixedKey(prefix, file))
				KeptBlocks(t).forget(file)
				t.tx.count([]byte(lossRevisionKey))
			}
		}
	}
}

func (t LostWrites) forget(file uint64) {
	KeptBlocks(t).forget(file)
	for _, prefix := range []string{lostWritesPrefix, tornPrefix, unrecordedPrefix, writesThroughPrefix} {
		t.tx.delete(t.tx.cluster, prefixedKey(prefix, file))
	}
}
