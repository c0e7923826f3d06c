package fsm

import (
	"encoding/binary"
	"fmt"

	bolt "go.etcd.io/bbolt"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// txn is a transaction over the buckets. err keeps its first error: a failure of the database, or a
// corrupt record. The error ends the whole transaction, so callers need not check it after each
// step; whatever they read or write after it has no effect.
type txn struct {
	err  error
	left rules.Set // rules switched off by tests

	command *fsmpb.Command // that is being executed

	cluster, config, servers, members, nodes, names, chunks, counts, replicas, garbage, watch *bucket
	targets, accounts, reservations, snapshots, layers, children, retired, exports, hosts     *bucket
	certified, tokens, contents, serving, resources, events, conditions, delivered, samples   *bucket
	requests, requestOrder, apiTokens, claims, claimOrder, claimOwners, tasks, mirrors, packs *bucket

	index *bucket
	delta indexDelta    // not yet stored
	undo  *[]undoRecord // nil outside of atomically

	serverCache *serverCache               // nil outside of Machine.View
	directories map[uint64]*fsmpb.Node     // as far as read; nil: they are not cached
	parents     map[string]*ParentSnapshot // by ID; cached together with directories
	policies    map[uint64]Policy          // of files, as far as read
	changed     map[uint64]Counts          // not yet stored, since a batch often changes the same file several times
	blocks      map[blockID]*Block         // read, and perhaps changed and not yet stored

	durableLayers durableLayers // of the file whose chunks are being altered
}

func open(tx *bolt.Tx) *txn {
	buckets := make([]bucket, 0, len(allBuckets)) // one allocation for all
	lazy := func(name []byte) *bucket {
		buckets = append(buckets, bucket{tx: tx, name: name})
		return &buckets[len(buckets)-1]
	}
	return &txn{
		cluster: lazy(clusterBucket), config: lazy(configBucket), servers: lazy(serversBucket),
		members: lazy(membersBucket), nodes: lazy(nodesBucket), names: lazy(namesBucket),
		chunks: lazy(chunksBucket), counts: lazy(countsBucket), replicas: lazy(replicasBucket),
		garbage: lazy(garbageBucket), watch: lazy(watchBucket),
		targets: lazy(targetsBucket), accounts: lazy(accountsBucket), reservations: lazy(reservationsBucket),
		snapshots: lazy(snapshotsBucket), layers: lazy(layersBucket), children: lazy(childrenBucket), retired: lazy(retiredBucket),
		exports: lazy(exportsBucket), hosts: lazy(hostsBucket),
		certified: lazy(certifiedBucket), tokens: lazy(tokensBucket), contents: lazy(contentsBucket),
		serving: lazy(servingBucket), resources: lazy(resourcesBucket),
		events: lazy(eventsBucket), conditions: lazy(conditionsBucket), delivered: lazy(deliveredBucket), samples: lazy(samplesBucket),
		requests: lazy(requestsBucket), requestOrder: lazy(requestOrderBucket),
		apiTokens: lazy(apiTokensBucket), claims: lazy(claimsBucket), claimOrder: lazy(claimOrderBucket), tasks: lazy(tasksBucket),
		claimOwners: lazy(claimOwnersBucket), mirrors: lazy(mirrorsBucket), packs: lazy(packsBucket), index: lazy(indexBucket),
		policies: map[uint64]Policy{}, changed: map[uint64]Counts{}, blocks: map[blockID]*Block{},
	}
}

func (tx *txn) without(left rules.Set) *txn {
	tx.left = left
	return tx
}

func (tx *txn) fail(err error) {
	if tx.err == nil {
		tx.err = err
	}
}

func (tx *txn) put(b *bucket, key, value []byte) {
	tx.remember(b, key)
	tx.reindex(b, key, value)
	b.written = true
	if err := b.open().Put(key, value); err != nil {
		tx.fail(fmt.Errorf("put %x: %w", key, err))
	}
}

func (tx *txn) delete(b *bucket, key []byte) {
	tx.remember(b, key)
	tx.reindex(b, key, nil)
	b.written = true
	if err := b.open().Delete(key); err != nil {
		tx.fail(fmt.Errorf("delete %x: %w", key, err))
	}
}

func (tx *txn) putMessage(b *bucket, key []byte, m proto.Message) {
	v, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		tx.fail(fmt.Errorf("record %x: %w", key, err))
		return
	}
	tx.put(b, key, v)
}

// getMessage reads a record into m, and tells whether there is one.
func (tx *txn) getMessage(b *bucket, key []byte, m proto.Message) bool {
	v := b.Get(key)
	if v == nil {
		return false
	}
	if err := unmarshalRecord(v, m); err != nil {
		tx.fail(fmt.Errorf("record %x: %w", key, err))
		return false
	}
	return true
}

func unmarshalRecord(v []byte, m proto.Message) error {
	if err := proto.Unmarshal(v, m); err != nil {
		return fmt.Errorf("%w: %v", ErrCorrupt, err)
	}
	return nil
}

// number reads a u64 that this package has written.
func number(v []byte) uint64 {
	if len(v) != 8 {
		return 0
	}
	return binary.BigEndian.Uint64(v)
}

// count raises a counter and returns it.
func (tx *txn) count(key []byte) uint64 {
	n := number(tx.cluster.Get(key)) + 1
	tx.put(tx.cluster, key, nodeKey(n))
	return n
}

func (tx *txn) putNode(id uint64, n *fsmpb.Node) { tx.putMessage(tx.nodes, nodeKey(id), n) }

// node returns a file or directory, nil if there is none.
func (tx *txn) node(id uint64) *fsmpb.Node {
	if n := tx.directories[id]; n != nil {
		return n
	}
	n := &fsmpb.Node{}
	if !tx.getMessage(tx.nodes, nodeKey(id), n) {
		return nil
	}
	if n.Directory && tx.directories != nil && len(tx.directories) < maxCachedDirectories {
		tx.directories[id] = n
	}
	return n
}

func (tx *txn) chunk(k ChunkKey, c *Chunk) bool {
	v := tx.chunks.Get(k.bytes())
	if v == nil {
		return false
	}
	if err := decodeChunk(v, c); err != nil {
		tx.fail(fmt.Errorf("chunk %d.%d: %w", k.File, k.Index, err))
		return false
	}
	return true
}

func (tx *txn) fileCounts(file uint64) Counts {
	if n, ok := tx.changed[file]; ok {
		return n
	}
	v := tx.counts.Get(nodeKey(file))
	if v == nil {
		return Counts{}
	}
	n, err := decodeCounts(v)
	if err != nil {
		tx.fail(fmt.Errorf("file %d: %w", file, err))
	}
	return n
}

// putChunk stores a chunk's record in place of the old one (nil: none), and updates replicas, watch
// and counts.
func (tx *txn) putChunk(k ChunkKey, old, c *Chunk, p Policy) {
	n := tx.fileCounts(k.File)
	if old != nil {
		was, watched := weigh(old, p)
		n.subtract(was)
		if watched {
			tx.delete(tx.watch, k.watchBytes(len(old.Insync)))
		}
		for _, s := range old.Members() {
			if !c.Member(s) {
				tx.clearBit(tx.replicas, s, k)
			}
		}
	}
	is, watched := weigh(c, p)
	n.add(is)
	if watched {
		tx.put(tx.watch, k.watchBytes(len(c.Insync)), nil)
	}
	for _, s := range c.Members() {
		if old == nil || !old.Member(s) {
			tx.setBit(tx.replicas, s, k)
		}
	}
	tx.put(tx.chunks, k.bytes(), encodeChunk(c))
	tx.changed[k.File] = n
}

// storeCounts stores the counts at the end of a batch.
func (tx *txn) storeCounts() {
	for file, n := range tx.changed {
		if n.Chunks == 0 {
			tx.delete(tx.counts, nodeKey(file))
			continue
		}
		tx.put(tx.counts, nodeKey(file), encodeCounts(n))
	}
}
