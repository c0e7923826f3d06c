package fsm

import (
	"bytes"

	"pstorage/meta/scrubpb"
)

// keptPrefix is followed by a ChunkKey in the cluster bucket; part of the format. The value is a
// scrubpb.KeptBlocks.
const keptPrefix = "kept-blocks/"

// KeptBlocks is the table of the blocks behind the warning torn-blocks-kept. A file has records
// only if they list all of its doubtful blocks. Its warning then ends with its last record.
// Without records, only an administrator ends it.
type KeptBlocks struct{ tx *txn }

// Kept returns the table of kept blocks.
func (t LostWrites) Kept() KeptBlocks { return KeptBlocks(t) }

func keptKey(k ChunkKey) []byte { return append([]byte(keptPrefix), k.bytes()...) }

// Files returns the files that have records.
func (t KeptBlocks) Files() (files []uint64) {
	for _, file := range LostWrites(t).listed(tornPrefix) {
		if t.exist(file) {
			files = append(files, file)
		}
	}
	return files
}

// First returns the record of a file's lowest chunk, or nil.
func (t KeptBlocks) First(file uint64) *scrubpb.KeptBlocks {
	if key := t.firstKey(file); key != nil {
		return t.get(key)
	}
	return nil
}

func (t KeptBlocks) firstKey(file uint64) []byte {
	prefix := prefixedKey(keptPrefix, file)
	if key, _ := t.tx.cluster.Cursor().Seek(prefix); bytes.HasPrefix(key, prefix) {
		return key
	}
	return nil
}

func (t KeptBlocks) exist(file uint64) bool { return t.firstKey(file) != nil }

func (t KeptBlocks) get(key []byte) *scrubpb.KeptBlocks {
	r := &scrubpb.KeptBlocks{}
	if !t.tx.getMessage(t.tx.cluster, key, r) {
		return nil
	}
	return r
}

func (t KeptBlocks) put(r *scrubpb.KeptBlocks) {
	r.Revision = t.tx.count([]byte(lossRevisionKey))
	t.tx.putMessage(t.tx.cluster, keptKey(KeyOf(r.Chunk)), r)
}

func (t KeptBlocks) change(c *scrubpb.LossChange) {
	if c.Keeping != nil {
		t.begin(c.Keeping)
	}
	if c.Kept != nil {
		t.describe(c.Kept)
	}
	if c.Rewritten != nil {
		t.end(c.Rewritten)
	}
}

// begin raises the warning before a clearing keeps blocks. If an earlier clearing has not reported
// its blocks, they are unknown for good.
func (t KeptBlocks) begin(chunk *scrubpb.Chunk) {
	n, before := t.tx.node(chunk.File), t.get(keptKey(KeyOf(chunk)))
	isFirst := t.tx.cluster.Get(prefixedKey(tornPrefix, chunk.File)) == nil
	if n == nil || n.Copying || before.GetPending() || !isFirst && !t.exist(chunk.File) {
		LostWrites(t).addTorn(chunk.File)
		return
	}
	LostWrites(t).mark(tornPrefix, chunk.File, (&View{t.tx}).Unflushed(chunk.File))
	t.put(&scrubpb.KeptBlocks{Chunk: chunk, Blocks: before.GetBlocks(), Pending: true})
}

// describe adds the blocks that a clearing has kept.
func (t KeptBlocks) describe(kept *scrubpb.KeptBlocks) {
	r := t.get(keptKey(KeyOf(kept.Chunk)))
	switch {
	case !r.GetPending():
	case len(r.Blocks)+len(kept.Blocks) > scrubpb.MaxKeptBlocks:
		t.forget(kept.Chunk.File)
	default:
		r.Blocks, r.Pending = append(r.Blocks, kept.Blocks...), false
		t.put(r)
	}
}

// end removes a record whose blocks were rewritten, unless it has changed since they were checked.
func (t KeptBlocks) end(checked *scrubpb.KeptBlocks) {
	k := KeyOf(checked.Chunk)
	if r := t.get(keptKey(k)); r == nil || r.Pending || r.Revision != checked.Revision {
		return
	}
	if t.tx.delete(t.tx.cluster, keptKey(k)); !t.exist(k.File) {
		t.tx.delete(t.tx.cluster, prefixedKey(tornPrefix, k.File))
		t.tx.count([]byte(lossRevisionKey))
	}
}

// forget removes a file's records, but not its warning.
func (t KeptBlocks) forget(file uint64) {
	for _, key := range keysWith(t.tx.cluster, prefixedKey(keptPrefix, file)) {
		t.tx.delete(t.tx.cluster, key)
	}
}
