package loss

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"pstorage/meta/fsm"
	"pstorage/meta/scrubpb"
)

// lineage is the metadata that decides who reads the lost blocks of one chunk. It holds no
// pointers, so that its text identifies it.
type lineage struct {
	revision  uint64
	keepsPack bool // a pack from the time of the loss still exists
	root      level
}

// level is the recorded chunk, or the chunk at the same offset of a clone above it.
type level struct {
	key      fsm.ChunkKey
	volume   uint64
	blocks   uint32
	version  uint64
	insync   []uint32 // empty: the chunk does not exist
	open     bool     // it may be written, or lose unflushed writes
	changes  []uint64 // differs after a closed file's data may have changed
	separate bool     // its own lost blocks count in another record
	layers   []layer
}

type layer struct {
	fsm.Layer
	end    uint32 // the first block of the chunk that its readers do not see
	clones []level
}

type fingerprint [sha256.Size]byte

func (l *lineage) fingerprint() fingerprint { return sha256.Sum256(fmt.Append(nil, l)) }

func newLineage(v *fsm.View, r *scrubpb.LostChunk) *lineage {
	if v.Node(r.Chunk.File) == nil {
		return nil
	}
	l := &lineage{revision: r.Revision, root: newLevel(v, fsm.KeyOf(r.Chunk))}
	l.root.separate = false
	l.keepsPack = slices.ContainsFunc(r.Packs, func(id uint64) bool { return v.Packs().Get(id) != nil })
	return l
}

// newLevel returns the level of a chunk with those of all clones above it.
func newLevel(v *fsm.View, k fsm.ChunkKey) level {
	l := ownLevel(v, k)
	for i := range l.layers {
		for _, child := range l.layers[i].Children {
			l.layers[i].clones = append(l.layers[i].clones, newLevel(v, fsm.ChunkKey{File: child, Index: k.Index}))
		}
	}
	return l
}

func ownLevel(v *fsm.View, k fsm.ChunkKey) level {
	f, err := v.File(k.File)
	if err != nil {
		return level{}
	}
	var c fsm.Chunk
	v.Chunk(k, &c)
	l := level{key: k, volume: v.VolumeOf(k.File), blocks: f.Blocks(), version: c.Version, insync: c.Insync, open: !f.Idle(),
		changes: []uint64{f.Node.Epoch, f.DataGeneration}, separate: v.LostChunks().Get(k) != nil}
	for _, p := range v.Packs().Of(k) {
		l.changes = append(l.changes, p.Identity.Id)
	}
	start := uint64(k.Index) * f.Node.ChunkSize
	for _, from := range v.Layers(k.File, f.Node) {
		within := min(from.Size-min(from.Size, start), f.Node.ChunkSize)
		l.layers = append(l.layers, layer{Layer: from, end: uint32((within + scrubpb.BlockSize - 1) / scrubpb.BlockSize)})
	}
	return l
}
