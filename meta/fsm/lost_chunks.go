package fsm

import (
	"bytes"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/scrubpb"
)

// lossLevel: the state has a record of each chunk with lost blocks.
const lossLevel = 14

// Keys in the cluster bucket; part of the format.
const (
	lostPrefix      = "lost/" // followed by a ChunkKey; the value is a scrubpb.LostChunk
	lossRevisionKey = "loss-revision"
	lossSearchKey   = "loss-search" // the value is the ChunkKey at which the search continues
)

// LostChunks is the table of the chunks that may have lost blocks. The entry that gives blocks up
// creates the record, and package meta/internal/loss keeps it current.
type LostChunks struct{ tx *txn }

// LostChunks returns the table of lost chunks.
func (v *View) LostChunks() LostChunks { return LostChunks{v.txn} }

// LossRevision changes whenever the table of lost chunks does.
type LossRevision struct{ changes, blocks uint64 }

// Revision returns the revision of the whole table.
func (t LostChunks) Revision() LossRevision {
	return LossRevision{number(t.tx.cluster.Get([]byte(lossRevisionKey))), t.tx.counter(sumLostBlocks)}
}

// Stored reports whether all members know the table. Until then it cannot be changed.
func (t LostChunks) Stored() bool { return t.tx.level() >= lossLevel }

func lostKey(k ChunkKey) []byte { return append([]byte(lostPrefix), k.bytes()...) }

// KeyOf converts the name of a chunk in a scrub's message.
func KeyOf(c *scrubpb.Chunk) ChunkKey { return ChunkKey{c.GetFile(), c.GetIndex()} }

// Get returns the stored record of a chunk, or nil.
func (t LostChunks) Get(k ChunkKey) *scrubpb.LostChunk {
	r := &scrubpb.LostChunk{}
	if !t.tx.getMessage(t.tx.cluster, lostKey(k), r) {
		return nil
	}
	return r
}

// All returns the records in the order of their chunks.
func (t LostChunks) All() []*scrubpb.LostChunk {
	if !t.Stored() && t.tx.counter(sumLostBlocks) > 0 {
		return t.fromCounts()
	}
	return t.withPrefix(nil)
}

func (t LostChunks) withPrefix(prefix []byte) (all []*scrubpb.LostChunk) {
	for _, key := range keysWith(t.tx.cluster, append([]byte(lostPrefix), prefix...)) {
		if r := t.Get(chunkKeyOf(bytes.TrimPrefix(key, []byte(lostPrefix)))); r != nil {
			all = append(all, r)
		}
	}
	return all
}

// affect reports whether a volume reads lost blocks itself, acknowledged or not.
func (t LostChunks) affect(volume uint64) bool {
	reads := func(r *scrubpb.LostChunk_Reader) bool { return r.Volume == volume && r.Current }
	return t.exist() && slices.ContainsFunc((&View{t.tx}).DataFiles(volume), func(file uint64) bool {
		return slices.ContainsFunc(t.withPrefix(nodeKey(file)), func(c *scrubpb.LostChunk) bool { return slices.ContainsFunc(c.Readers, reads) })
	})
}

func (t LostChunks) exist() bool {
	key, _ := t.tx.cluster.Cursor().Seek([]byte(lostPrefix))
	return bytes.HasPrefix(key, []byte(lostPrefix))
}

// fromCounts derives records from what is known below lossLevel: how many blocks a file has ever
// lost. They could be in any of its chunks.
func (t LostChunks) fromCounts() (all []*scrubpb.LostChunk) {
	c := t.tx.chunks.Cursor()
	for first, _ := c.First(); first != nil; first, _ = c.Seek(nodeKey(chunkKeyOf(first).File + 1)) {
		file := chunkKeyOf(first).File
		blocks := t.tx.node(file).GetLostBlocks()
		if blocks == 0 {
			continue
		}
		for _, key := range keysWith(t.tx.chunks, nodeKey(file)) {
			all = append(all, &scrubpb.LostChunk{Chunk: &scrubpb.Chunk{File: file, Index: chunkKeyOf(key).Index},
				Readers: []*scrubpb.LostChunk_Reader{{Volume: t.tx.volumeOf(file), Blocks: blocks, Current: true}}})
			blocks = 0
		}
	}
	return all
}

// upgrade stores the earlier losses when the cluster is about to reach lossLevel. Those that a
// flattened clone has copied were not counted, so all chunks are searched.
func (t LostChunks) upgrade(level uint64) {
	if !t.Stored() && level >= lossLevel {
		for _, r := range t.fromCounts() {
			t.put(r)
		}
		t.startSearch()
	}
}

// recovered has all chunks searched, because recovered metadata may have missed any loss. Below
// lossLevel, the upgrade does that.
func (t LostChunks) recovered() {
	if t.Stored() {
		t.startSearch()
	}
}

func (t LostChunks) startSearch() {
	if first, _ := t.tx.chunks.Cursor().First(); t.Stored() || first != nil { // recovered metadata gains chunks later
		t.tx.put(t.tx.cluster, []byte(lossSearchKey), ChunkKey{}.bytes())
	}
}

// Search returns the first chunk that is still to be searched for losses without a record.
func (t LostChunks) Search() (next ChunkKey, running bool) {
	stored := t.tx.cluster.Get([]byte(lossSearchKey))
	if stored == nil {
		return next, false
	}
	return chunkKeyOf(stored), true
}

func (t LostChunks) advanceSearch(next *scrubpb.Chunk) {
	if next == nil {
		t.tx.delete(t.tx.cluster, []byte(lossSearchKey))
		return
	}
	t.tx.put(t.tx.cluster, []byte(lossSearchKey), KeyOf(next).bytes())
}

func (t LostChunks) put(r *scrubpb.LostChunk) {
	r.Revision = t.tx.count([]byte(lossRevisionKey))
	t.tx.putMessage(t.tx.cluster, lostKey(KeyOf(r.Chunk)), r)
}

func (t LostChunks) remove(r *scrubpb.LostChunk) {
	t.tx.count([]byte(lossRevisionKey))
	t.tx.delete(t.tx.cluster, lostKey(KeyOf(r.Chunk)))
}

// edit changes the record of a chunk, which it creates if necessary. It skips a deleted chunk.
func (t LostChunks) edit(k ChunkKey, change func(*scrubpb.LostChunk)) {
	if !t.Stored() || !t.tx.chunk(k, &Chunk{}) {
		return
	}
	r := &scrubpb.LostChunk{Chunk: &scrubpb.Chunk{File: k.File, Index: k.Index}, Readers: t.Get(k).GetReaders()}
	for _, p := range (&View{t.tx}).Packs().Of(k) {
		r.Packs = append(r.Packs, p.Identity.Id)
	}
	change(r)
	t.put(r)
}

// add records a new loss, which no earlier acknowledgment covers. It counts against the chunk's own
// volume until the leader has found out which volumes read the blocks.
func (t LostChunks) add(k ChunkKey, blocks uint64) {
	if blocks == 0 {
		return
	}
	t.edit(k, func(r *scrubpb.LostChunk) {
		for _, reader := range r.Readers {
			reader.Acknowledged = false
		}
		r.Readers = append(r.Readers, &scrubpb.LostChunk_Reader{Volume: t.tx.volumeOf(k.File), Blocks: blocks, Current: true})
		addUncounted(r, t.tx.dependents(k.File)...)
	})
}

// addUncounted lists volumes that may read the lost blocks, so that they do not seem healthy until
// the leader has counted.
func addUncounted(r *scrubpb.LostChunk, volumes ...uint64) {
	listed := map[uint64]bool{}
	for _, reader := range r.Readers {
		listed[reader.Volume] = true
	}
	for _, id := range volumes {
		if !listed[id] {
			r.Readers = append(r.Readers, &scrubpb.LostChunk_Reader{Volume: id})
		}
	}
}

// expose lists a new or restored volume in the records of all files that it reads.
func (t LostChunks) expose(volume uint64) {
	LostWrites(t).inherit(volume, t.tx.node(volume))
	if !t.exist() {
		return
	}
	for _, file := range (&View{t.tx}).DataFiles(volume) {
		for _, r := range t.withPrefix(nodeKey(file)) {
			addUncounted(r, volume)
			t.put(r)
		}
	}
}

// inherit passes the records of a file's parents on to the file, which has copied their blocks,
// lost ones included.
func (t LostChunks) inherit(file uint64, n *fsmpb.Node) {
	LostWrites(t).inherit(file, n)
	KeptBlocks(t).forget(file) // a copied block would look rewritten
	for _, parent := range t.tx.chain(t.tx.parent(n)) {
		for _, from := range t.withPrefix(nodeKey(parent.File)) {
			t.edit(ChunkKey{file, from.Chunk.Index}, func(r *scrubpb.LostChunk) { r.Readers = append(r.Readers, from.Readers...) })
		}
	}
}

func (t LostChunks) forget(file uint64) {
	for _, r := range t.withPrefix(nodeKey(file)) {
		t.remove(r)
	}
	LostWrites(t).forget(file)
}

func (t LostChunks) change(c *scrubpb.LossChange) {
	for _, chunk := range c.Suspect {
		isNew := t.Get(KeyOf(chunk)) == nil
		t.edit(KeyOf(chunk), func(r *scrubpb.LostChunk) {
			if isNew {
				addUncounted(r, t.tx.dependents(chunk.File)...)
			}
		})
	}
	if c.Searched != nil {
		t.advanceSearch(c.Searched.Next)
	}
	for _, lease := range c.WritesThrough {
		LostWrites(t).setWritesThrough(lease)
	}
	for _, promise := range c.Promises {
		LostWrites(t).setPromise(promise)
	}
	for _, file := range c.Torn {
		LostWrites(t).addTorn(file)
	}
	KeptBlocks(t).change(c)
	Outdated(t).change(c)
	for _, r := range c.Update {
		if t.isCurrent(r) {
			t.put(r)
		}
	}
	for _, r := range c.Remove {
		if t.isCurrent(r) {
			t.remove(r)
		}
	}
	if len(c.Acknowledge) > 0 {
		t.acknowledge(c.Acknowledge)
	}
}

func (t LostChunks) isCurrent(r *scrubpb.LostChunk) bool {
	stored := t.Get(KeyOf(r.Chunk))
	return stored != nil && stored.Revision == r.Revision
}

func (t LostChunks) acknowledge(volumes []uint64) {
	LostWrites(t).acknowledge(volumes)
	for _, id := range volumes {
		packTable(t).cancelRecovery(id)
	}
	for _, r := range t.withPrefix(nil) {
		changed := false
		for _, reader := range r.Readers {
			if _, listed := slices.BinarySearch(volumes, reader.Volume); listed && !reader.Acknowledged {
				reader.Acknowledged, changed = true, true
			}
		}
		if changed {
			t.put(r)
		}
	}
}

// Layer is a layer of a file that can be read, with its readers.
type Layer struct {
	Number   uint32
	Size     uint64   // bytes that its readers see
	Top      bool     // it takes the writes
	Visible  bool     // users can open it: as the volume if Top is set, or else as a snapshot
	Snapshot string   // its label
	Children []uint64 // the files whose parent it is
}

// Layers returns the layers of a file that hold data, the lowest first.
func (v *View) Layers(file uint64, n *fsmpb.Node) (all []Layer) {
	for _, s := range v.snapshotsOf(file) {
		if v.needed(s) {
			all = append(all, Layer{Number: s.Layer, Size: s.Size, Visible: !s.Deleting && !s.Implicit && !v.isTrashed(s),
				Snapshot: SnapshotLabel(s), Children: v.childrenOf(s.Id)})
		}
	}
	if n.ReplacedBy == 0 && len(n.Layers) > 0 {
		all = append(all, Layer{Number: n.Layers[len(n.Layers)-1], Size: n.Size, Top: true, Visible: n.Trash == nil && n.Small == 0})
	}
	return all
}
