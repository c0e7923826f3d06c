package fsm

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/scrubpb"
)

// scrubLevel: the state has scrubs, diverged blocks and data generations.
const scrubLevel = 13

// Keys in the cluster bucket; part of the format. A divergence is stored with and without its data,
// because the health check reads all of them every second.
const (
	scrubKey           = "scrub"
	divergedPrefix     = "diverged/"
	divergedDataPrefix = "diverged-data/"
)

// ScrubState returns the running and the recent scrubs.
func (v *View) ScrubState() *scrubpb.State {
	s := &scrubpb.State{}
	v.getMessage(v.cluster, []byte(scrubKey), s)
	return s
}

func (tx *txn) setScrubState(s *scrubpb.State) {
	tx.putMessage(tx.cluster, []byte(scrubKey), s)
	tx.put(tx.cluster, dataGenerationKey, nodeKey(s.Generation))
}

// distrustOldData has all replicas compared, and starts a new data generation.
func (tx *txn) distrustOldData() {
	tx.setScrubState(&scrubpb.State{Uncompared: true, Generation: upgradedGeneration})
}

func divergenceKey(prefix string, k ChunkKey) []byte { return append([]byte(prefix), k.bytes()...) }

// Divergence returns the diverged blocks of a chunk with the data of their versions, or nil.
func (v *View) Divergence(k ChunkKey) *scrubpb.Divergence {
	d := &scrubpb.Divergence{}
	if !v.getMessage(v.cluster, divergenceKey(divergedDataPrefix, k), d) {
		return nil
	}
	return d
}

// HasUnsavedVersions tells whether some diverged blocks of a chunk exist only in its replicas.
func (v *View) HasUnsavedVersions(k ChunkKey) bool {
	d := &scrubpb.Divergence{}
	return v.getMessage(v.cluster, divergenceKey(divergedPrefix, k), d) && d.HasUnsaved()
}

// Divergences yields the diverged chunks in order, without the data of their versions.
func (v *View) Divergences(yield func(*scrubpb.Divergence) bool) {
	c, prefix := v.cluster.Cursor(), []byte(divergedPrefix)
	for key, _ := c.Seek(prefix); bytes.HasPrefix(key, prefix); key, _ = c.Next() {
		d := &scrubpb.Divergence{}
		if !v.getMessage(v.cluster, key, d) || !yield(d) {
			return
		}
	}
}

func (tx *txn) setDivergence(c *scrubpb.SetDivergence) error {
	d := c.GetDivergence()
	k := ChunkKey{d.GetChunk().GetFile(), d.GetChunk().GetIndex()}
	if !tx.chunk(k, &Chunk{}) {
		return fmt.Errorf("chunk %d.%d: %w", k.File, k.Index, ErrNotFound)
	}
	if c.DataChanged {
		tx.raiseDataGeneration(k.File)
	}
	if c.DataChanged || !d.Empty() {
		Outdated{tx}.distrust(k)
	}
	if d.Empty() {
		tx.delete(tx.cluster, divergenceKey(divergedPrefix, k))
		tx.delete(tx.cluster, divergenceKey(divergedDataPrefix, k))
		return nil
	}
	tx.putMessage(tx.cluster, divergenceKey(divergedDataPrefix, k), d)
	tx.putMessage(tx.cluster, divergenceKey(divergedPrefix, k), withoutData(d))
	return nil
}

func withoutData(d *scrubpb.Divergence) *scrubpb.Divergence {
	d = proto.CloneOf(d)
	for _, b := range d.Blocks {
		for _, version := range b.Versions {
			version.Content = &scrubpb.Content{Kind: version.Content.GetKind()}
		}
	}
	return d
}

func (tx *txn) forgetDivergences(file uint64) {
	for _, prefix := range []string{divergedPrefix, divergedDataPrefix} {
		for _, key := range keysWith(tx.cluster, append([]byte(prefix), nodeKey(file)...)) {
			tx.delete(tx.cluster, key)
		}
	}
}

// CheckUndiverged returns ErrDiverged if a level that a copy would replace has diverged blocks.
func (v *View) CheckUndiverged(c *Copy) error {
	levels := v.chain(v.snapshot(c.Original))
	return v.checkUndiverged(levels[:min(c.Levels, len(levels))])
}

func (tx *txn) checkUndiverged(levels []*fsmpb.Snapshot) error {
	for _, s := range levels {
		for _, key := range keysWith(tx.cluster, append([]byte(divergedPrefix), nodeKey(s.File)...)) {
			d := &scrubpb.Divergence{}
			tx.getMessage(tx.cluster, key, d)
			if d.HasUnsaved() || slices.ContainsFunc(d.Blocks, func(b *scrubpb.Divergence_Block) bool { return b.Layer <= s.Layer }) {
				return ErrDiverged
			}
		}
	}
	return nil
}

// WrittenAbove returns the paths of the volumes that read a layer of a chunk through a parent, and
// have written to that chunk themselves. A partial write copies the rest of its block from the
// parent, so they may keep a version that is later rejected there.
func (v *View) WrittenAbove(k ChunkKey, layer uint32) (paths []string) {
	for files := []uint64{k.File}; len(files) > 0; files = files[1:] {
		file := files[0]
		if file != k.File && v.Chunk(ChunkKey{file, k.Index}, &Chunk{}) {
			paths = append(paths, v.Path(v.VolumeOf(file)))
		}
		for _, s := range v.snapshotsOf(file) {
			if file != k.File || s.Layer >= layer {
				files = append(files, v.childrenOf(s.Id)...)
			}
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// DataFiles returns the files that a volume or its snapshots read, in ascending order.
func (v *View) DataFiles(volume uint64) []uint64 {
	files := v.statesOf(volume)
	for i := 0; i < len(files); i++ {
		if parent := v.parent(v.node(files[i])); parent != nil && !slices.Contains(files, parent.File) {
			files = append(files, parent.File)
		}
	}
	slices.Sort(files)
	return files
}
