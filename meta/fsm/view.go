package fsm

import (
	"bytes"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// View reads the state as it was after one entry.
type View struct{ *txn }

func (tx *txn) file(id uint64, n *fsmpb.Node) *File {
	f := &File{ID: id, Node: n, Policy: tx.policy(id, n), Counts: tx.fileCounts(id), Parent: tx.parentSnapshot(n),
		Snapshots: tx.countSnapshots(id, n), Quotas: tx.quotas(id, n), Serving: tx.servingAttributes(n), UUID: tx.uuidOf(id, n),
		Serial:         explicitSerial(tx, id, n),
		DataGeneration: tx.dataGeneration(n), EarlierChunks: earlierChunks(tx, id)}
	if tx.directories != nil && id != Root { // n is as stored, and need not be decoded again
		f.Path = tx.prefixOf(n.Parent) + n.Name
	} else {
		f.Path = tx.pathOf(id)
	}
	return f
}

func (tx *txn) parentSnapshot(n *fsmpb.Node) *ParentSnapshot {
	if p := tx.parents[string(n.ParentSnapshot)]; p != nil {
		return p
	}
	s := tx.parent(n)
	if s == nil {
		return nil
	}
	p := &ParentSnapshot{s, tx.pathOf(s.File)}
	if tx.parents != nil && len(tx.parents) < maxCachedDirectories {
		tx.parents[string(n.ParentSnapshot)] = p
	}
	return p
}

// Applied is the index of the last entry.
func (v *View) Applied() uint64 { return number(v.cluster.Get(appliedKey)) }

// Cluster returns the name and the id of the cluster; no id before Init.
func (v *View) Cluster() (name string, id []byte) {
	return string(v.cluster.Get(nameKey)), slices.Clone(v.cluster.Get(idKey))
}

// File returns a file or directory by number.
func (v *View) File(id uint64) (*File, error) {
	n := v.node(id)
	if n == nil {
		return nil, fmt.Errorf("file %d: %w", id, ErrNotFound)
	}
	return v.file(id, n), v.err
}

// Policy returns the attributes that hold for a file that the caller has read.
func (v *View) Policy(id uint64, n *fsmpb.Node) Policy { return v.policy(id, n) }

// CountsOf counts the chunks of one file.
func (v *View) CountsOf(id uint64) Counts { return v.fileCounts(id) }

// Path returns the path of a file or directory that exists.
func (v *View) Path(id uint64) string { return v.pathOf(id) }

// Lookup returns a file or directory by path.
func (v *View) Lookup(path string) (*File, error) {
	id, n, err := v.find(path)
	if err != nil {
		return nil, err
	}
	return v.file(id, n), v.err
}

// Entry returns what has a name in a directory.
func (v *View) Entry(folder uint64, name string) (*File, error) {
	id, n, err := v.entry(folder, name, 0)
	if err != nil {
		return nil, err
	}
	return v.file(id, n), v.err
}

// Page returns up to limit entries of a directory, sorted by name, that come after a name.
func (v *View) Page(folder uint64, after string, limit int) (out []*File, err error) {
	if n := v.node(folder); !n.GetDirectory() {
		return nil, fmt.Errorf("directory %d: %w", folder, ErrNotFolder)
	}
	v.cacheDirectories()
	c, prefix := v.names.Cursor(), nodeKey(folder)
	for k, num := c.Seek(nameKeyOf(folder, after)); k != nil && bytes.HasPrefix(k, prefix) && len(out) < limit; k, num = c.Next() {
		if after != "" && string(k[len(prefix):]) == after {
			continue
		}
		f, err := v.File(number(num))
		if err != nil {
			return nil, err
		}
		out = append(out, f)
	}
	return out, v.err
}

// Files calls yield for every file and directory until it returns false. There may be millions:
// only checks and offline tools use it. Others use Each and the counters of the index.
func (v *View) Files(yield func(id uint64, n *fsmpb.Node) bool) {
	c := v.nodes.Cursor()
	for k, _ := c.First(); k != nil; k, _ = c.Next() {
		id := number(k)
		if n := v.node(id); n == nil || !yield(id, n) {
			return
		}
	}
}

// Chunk reads a chunk's record into c, and tells whether there is one.
func (v *View) Chunk(k ChunkKey, c *Chunk) bool { return v.chunk(k, c) }

// Chunks calls yield for the chunks of a file, beginning at an index, until it returns false. The
// record is valid only during the call.
func (v *View) Chunks(file uint64, from uint32, yield func(index uint32, c *Chunk) bool) {
	var rec Chunk
	c, prefix := v.chunks.Cursor(), nodeKey(file)
	start := ChunkKey{file, from}
	for k, val := c.Seek(start.bytes()); k != nil && bytes.HasPrefix(k, prefix); k, val = c.Next() {
		if err := decodeChunk(val, &rec); err != nil {
			v.fail(fmt.Errorf("file %d: %w", file, err))
			return
		}
		if !yield(chunkKeyOf(k).Index, &rec) {
			return
		}
	}
}

// Replicas calls yield for all chunks that a server is a member of, in blocks, until it returns
// false.
func (v *View) Replicas(server uint32, yield func(*Block) bool) {
	v.eachBlock(v.replicas, serverKey(server), nil, func(_ uint32, b *Block) bool { return yield(b) })
}

// FileReplicas does so for the chunks of one file.
func (v *View) FileReplicas(server uint32, file uint64, yield func(*Block) bool) {
	v.eachBlock(v.replicas, fileKey(server, file), nil, func(_ uint32, b *Block) bool { return yield(b) })
}

// Garbage calls yield for the replicas that a server still has of deleted files.
func (v *View) Garbage(server uint32, yield func(*Block) bool) {
	v.eachBlock(v.garbage, serverKey(server), nil, func(_ uint32, b *Block) bool { return yield(b) })
}

// IsGarbage tells whether a chunk on a server belongs to a deleted file.
func (v *View) IsGarbage(server uint32, k ChunkKey) bool {
	return v.block(v.garbage, server, k).Has(k.Index)
}

// Watch calls yield for the chunks that need attention, those with the fewest replicas in sync
// first, until it returns false. It begins at the given place.
func (v *View) Watch(insync int, from ChunkKey, yield func(insync int, k ChunkKey) bool) {
	c := v.watch.Cursor()
	for k, _ := c.Seek(from.watchBytes(insync)); k != nil; k, _ = c.Next() {
		if !yield(int(k[0]), chunkKeyOf(k[1:])) {
			return
		}
	}
}

// Server returns a chunk server, nil if there is none.
func (v *View) Server(id uint32) *fsmpb.Server {
	s := &fsmpb.Server{}
	if !v.getMessage(v.servers, serverKey(id), s) {
		return nil
	}
	return s
}

// Servers returns all chunk servers, sorted by number. The records are shared, and must not be
// changed.
func (v *View) Servers() []*fsmpb.Server { return slices.Clone(v.serverCache.get(v.txn)) }

// Config returns the parameters that differ from their defaults.
func (v *View) Config() map[string]string {
	out := map[string]string{}
	_ = v.config.ForEach(func(k, val []byte) error {
		out[string(k)] = string(val)
		return nil
	})
	return out
}
