package fsm

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"maps"
	"slices"

	bolt "go.etcd.io/bbolt"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/packpb"
)

// # The index
//
// The bucket "index" lets readers count and find files without visiting all of them:
//
//	0, counter u8, server u32 or 0 -> u64, absent if 0
//	set u8, node u64               -> u64: 1, or for Chunked the bytes of the file's chunks
//	200, UUID; 201, identity u64   -> node u64 (uuids.go)
//	202, directory u64, node u64   -> node u64: a tombstone (directories.go)
//	203, directory u64, node u64   -> node u64: in the trash (trash.go)
//	204, entry u64                 -> node u64: likewise
//	205, file u64, layer u32       -> 1: the layer's snapshot is deleted (snapshotview.go)
//	255                            -> indexVersion u64, applied u64
//
// It is a function of "nodes", "counts", "replicas" and "snapshots". txn.put and txn.delete keep it
// up to date, so commands need not know it. A command that reads it must use txn.currentIDs, or its
// result would depend on how entries are batched.
//
// Earlier releases carry the bucket along in their snapshots without updating it. The last key
// therefore names the entry that the index is valid for, and Restore rebuilds an outdated index.

// indexVersion must be raised with each change of what the index holds.
const indexVersion = 6

var (
	indexBucket = []byte("index")
	stampKey    = []byte{255}
)

// Set is a kind of files or directories that the index lists.
type Set uint8

// The sets.
const (
	Volumes     Set = iota + 1 // files that are neither small nor symbolic links, and retired states
	Descriptors                // small files that have the name of a ploop disk's descriptor
	Held                       // files that have a holder, or that the last one has left unclean
	Scheduled                  // files with a snapshot schedule
	Limited                    // directories with a quota
	Attributed                 // nodes with their own number of replicas, failure domain or tier
	Chunked                    // files that have chunks
	Degraded                   // files with chunks that have too few replicas in sync
	Attached                   // volumes with records of hosts, attached or not
	Encoded                    // nodes whose own attributes ask for erasure coding or compression
)

// descriptorName is ploop/descriptor.Name.
const descriptorName = "DiskDescriptor.xml"

// Counters below firstSum count the members of the Set with that number.
const (
	firstSum = 32 + iota
	sumNodes
	sumFiles
	sumSmall
	sumBytes
	sumLosses
	sumLostBlocks
	sumChunks
	sumDegraded
	sumUnwritable
	sumSyncing
	sumChunkBytes
	sumMembers // of one server
	sumTrash
	sumTrashBytes
)

// Signs by which a record enters the index or leaves it. Counters wrap around.
const (
	plus  uint64 = 1
	minus uint64 = 1<<64 - 1
)

type counter struct {
	kind   uint8
	server uint32
}

func (c counter) key() []byte { return binary.BigEndian.AppendUint32([]byte{0, c.kind}, c.server) }

type indexEntry struct {
	set Set
	id  uint64
}

func (m indexEntry) key() []byte { return binary.BigEndian.AppendUint64([]byte{byte(m.set)}, m.id) }

// indexDelta is what has to be added to the values in the index.
type indexDelta struct {
	counters map[counter]uint64
	members  map[indexEntry]uint64
	aliases  map[string]uint64
}

func (d *indexDelta) prepare() {
	if d.counters == nil {
		d.counters, d.members, d.aliases = map[counter]uint64{}, map[indexEntry]uint64{}, map[string]uint64{}
	}
}

func (d *indexDelta) count(c counter, n uint64) {
	d.prepare()
	d.counters[c] += n
}

func (d *indexDelta) sum(kind uint8, n uint64) { d.count(counter{kind: kind}, n) }

// list adds a node to a set with a value, or takes it out.
func (d *indexDelta) list(set Set, id, value, sign uint64) {
	d.sum(uint8(set), sign)
	d.members[indexEntry{set, id}] += sign * value
}

func (d *indexDelta) addNode(id uint64, n *fsmpb.Node, sign uint64) {
	d.sum(sumNodes, sign)
	d.sum(sumLosses, sign*n.Losses)
	d.sum(sumLostBlocks, sign*n.LostBlocks)
	if !n.Directory && isLinked(n) {
		d.sum(sumFiles, sign)
		d.sum(sumBytes, sign*n.Size)
	}
	if key := aliasOf(id, n); key != "" {
		d.aliases[key] += sign * id
	}
	if t := n.Trash; t != nil {
		d.sum(sumTrash, sign)
		d.sum(sumTrashBytes, sign*t.Allocated)
		d.aliases[aliasKey(trashEntryAlias, nodeKey(t.Id))] += sign * id
	}
	small := n.Small != 0 || n.Link != ""
	if small && n.Trash == nil {
		d.sum(sumSmall, sign)
	}
	for set, is := range [...]bool{
		Volumes:     !n.Directory && !small && n.Trash == nil,
		Descriptors: n.Small != 0 && n.Name == descriptorName,
		Held:        n.Holder != nil || !n.Directory && !n.Clean && n.Epoch != 0,
		Scheduled:   n.Schedule != nil,
		Limited:     n.Quota != nil,
		Attached:    len(n.Attachments.GetHosts()) > 0,
		Encoded:     packpb.SchemeFor(n.Own.GetEncoding(), n.Own.GetCompression(), 1) != packpb.Scheme{},
		Attributed:  n.Own.GetNorm() != 0 || n.Own.GetMin() != 0 || n.Own.GetFailureDomain() != "" || n.Own.GetTier() != 0,
	} {
		if is {
			d.list(Set(set), id, 1, sign)
		}
	}
}

func (d *indexDelta) addSnapshot(s *fsmpb.Snapshot, sign uint64) {
	if s.Deleting {
		d.prepare()
		d.aliases[aliasKey(deletedAlias, layerKey(s.File, s.Layer))] += sign
	}
}

func (d *indexDelta) addCounts(id uint64, n Counts, chunkBytes, sign uint64) {
	d.sum(sumChunks, sign*n.Chunks)
	d.sum(sumDegraded, sign*n.Degraded)
	d.sum(sumUnwritable, sign*n.Unwritable)
	d.sum(sumSyncing, sign*n.Syncing)
	d.sum(sumChunkBytes, sign*chunkBytes)
	d.list(Chunked, id, chunkBytes, sign)
	if n.Degraded > 0 {
		d.list(Degraded, id, 1, sign)
	}
}

// values returns the differences that are not 0, by key.
func (d *indexDelta) values() map[string]uint64 {
	all := map[string]uint64{}
	for c, n := range d.counters {
		if n != 0 {
			all[string(c.key())] = n
		}
	}
	for m, n := range d.members {
		if n != 0 {
			all[string(m.key())] = n
		}
	}
	for key, n := range d.aliases {
		if n != 0 {
			all[key] = n
		}
	}
	return all
}

// reindex is called before a record is replaced by value, or deleted if that is nil.
func (tx *txn) reindex(b *bucket, key, value []byte) {
	if b == tx.nodes || b == tx.counts || b == tx.replicas || b == tx.snapshots {
		tx.addRecord(&tx.delta, b, key, b.Get(key), minus)
		tx.addRecord(&tx.delta, b, key, value, plus)
	}
}

// addRecord adds a record to the index, or takes it out.
func (tx *txn) addRecord(d *indexDelta, b *bucket, key, value []byte, sign uint64) {
	if value == nil {
		return
	}
	var err error
	switch id := number(key); b {
	case tx.nodes:
		n := &fsmpb.Node{}
		err = unmarshalRecord(value, n)
		d.addNode(id, n, sign)
	case tx.snapshots:
		s := &fsmpb.Snapshot{}
		err = unmarshalRecord(value, s)
		d.addSnapshot(s, sign)
	case tx.counts:
		var n Counts
		n, err = decodeCounts(value)
		d.addCounts(id, n, tx.chunkBytes(d, id, n, sign), sign)
	case tx.replicas:
		var block Block
		err = decodeBits(value, &block)
		d.count(counter{sumMembers, binary.BigEndian.Uint32(key)}, sign*uint64(block.Count()))
	}
	if err != nil {
		tx.fail(fmt.Errorf("record %x: %w", key, err))
	}
}

// chunkBytes returns the size of a file's chunks. The node may be deleted before its counts are, so
// the size to take out comes from the index.
func (tx *txn) chunkBytes(d *indexDelta, id uint64, n Counts, sign uint64) uint64 {
	if m := (indexEntry{Chunked, id}); sign == minus {
		return number(tx.index.Get(m.key())) + d.members[m]
	}
	return n.Chunks * tx.node(id).GetChunkSize()
}

// storeIndex stores the index at the end of a transaction. It does so in key order, since bbolt
// takes quadratic time for many insertions in another.
func (tx *txn) storeIndex() {
	values := tx.delta.values()
	for _, k := range slices.Sorted(maps.Keys(values)) {
		key := []byte(k)
		if n := number(tx.index.Get(key)) + values[k]; n != 0 {
			tx.put(tx.index, key, nodeKey(n))
		} else {
			tx.delete(tx.index, key)
		}
	}
	tx.delta = indexDelta{}
	tx.put(tx.index, stampKey, tx.stamp())
}

// currentIDs returns the members of a set in ascending order, with the changes that this
// transaction has not stored yet.
func (tx *txn) currentIDs(set Set) []uint64 {
	values := map[uint64]uint64{}
	for _, key := range keysWith(tx.index, []byte{byte(set)}) {
		values[number(key[1:])] = number(tx.index.Get(key))
	}
	for m, change := range tx.delta.members {
		if m.set == set {
			values[m.id] += change
		}
	}
	maps.DeleteFunc(values, func(_, value uint64) bool { return value == 0 })
	return slices.Sorted(maps.Keys(values))
}

func (tx *txn) stamp() []byte { return append(nodeKey(indexVersion), tx.cluster.Get(appliedKey)...) }

// computeIndex reads all records, and returns the difference from an empty index.
func (tx *txn) computeIndex() (d indexDelta) {
	for _, b := range []*bucket{tx.nodes, tx.counts, tx.replicas, tx.snapshots} {
		c := b.Cursor()
		for key, value := c.First(); key != nil && tx.err == nil; key, value = c.Next() {
			tx.addRecord(&d, b, key, value, plus)
		}
	}
	return d
}

// restoreIndex rebuilds the index of a snapshot unless it is up to date.
func restoreIndex(btx *bolt.Tx) error {
	tx := open(btx)
	if bytes.Equal(tx.index.Get(stampKey), tx.stamp()) {
		return nil
	}
	if err := createBucket(btx, indexBucket); err != nil {
		return err
	}
	tx = open(btx)
	tx.delta = tx.computeIndex()
	tx.storeIndex()
	return tx.err
}

// checkIndex: the index is what the records make it.
func (v *View) checkIndex() error {
	d := v.computeIndex()
	want := map[string][]byte{string(stampKey): v.stamp()}
	for key, n := range d.values() {
		want[key] = nodeKey(n)
	}
	return compareBucket("index", v.index, want)
}
