package fsm

import (
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/scrubpb"
)

// asidePrefix begins a key in the cluster bucket, followed by a ChunkKey; part of the format. The
// value is a scrubpb.Aside.
const asidePrefix = "aside/"

// Outdated has what is known of the replicas of former members, for chunks that lose all others.
type Outdated struct{ tx *txn }

// OutdatedOf returns the records of outdated replicas.
func OutdatedOf(v *View) Outdated { return Outdated{v.txn} }

func asideKey(k ChunkKey) []byte { return append([]byte(asidePrefix), k.bytes()...) }

// revive makes a former member the only one. Without the administrator's choice, every member must
// have been dropped by force, and the replica shows lost blocks wherever it may lack a write.
func (t Outdated) revive(k ChunkKey, old *Chunk, ch *fsmpb.Change, p Policy) (Chunk, error) {
	i := slices.IndexFunc(old.Departures, func(d Departure) bool { return d.Server == ch.Revived })
	if i < 0 || old.Member(ch.Revived) || ch.Outdated != ch.Lost {
		return old.clone(), fmt.Errorf("chunk %d.%d: server %d has no outdated replica: %w", k.File, k.Index, ch.Revived, ErrInvalid)
	}
	for _, s := range old.Insync {
		if _, err := t.tx.liveServer(s); !ch.Outdated && !errors.Is(err, ErrDropped) {
			return old.clone(), fmt.Errorf("chunk %d.%d: server %d might still return: %w", k.File, k.Index, s, ErrLastReplica)
		}
	}
	d, next := old.Departures[i], old.clone()
	for _, s := range old.Members() {
		next.leave(s, false)
	}
	if err := t.tx.enter(k, &next, []uint32{d.Server}); err != nil {
		return old.clone(), err
	}
	next.Departures = nil // they describe another history
	next.Version++
	if ch.Outdated || ch.LostBlocks > 0 {
		next.Losses++
		packTable(t).strand(k)
	}
	t.tx.putChunk(k, old, &next, p)
	if ch.LostBlocks > 0 {
		t.put(&scrubpb.Aside{Chunk: &scrubpb.Chunk{File: k.File, Index: k.Index}, Server: d.Server, Departed: d.Version, Kept: ch.KeptLayer})
	}
	if ch.Outdated {
		t.markReaders(k.File, min(ch.KeptLayer, t.Complete(t.tx.node(k.File), d)))
	}
	return next, nil
}

// Readers returns the volumes that read the layers of a file above a complete one, ascending.
func (t Outdated) Readers(file uint64, complete uint32) []uint64 {
	volumes := []uint64{t.tx.volumeOf(file)}
	for _, s := range t.tx.snapshotsOf(file) {
		if s.Layer <= complete {
			continue
		}
		for _, child := range t.tx.childrenOf(s.Id) {
			volumes = append(volumes, t.tx.dependents(child)...)
		}
	}
	slices.Sort(volumes)
	return slices.Compact(volumes)
}

// ReadsOnly reports whether a snapshot reads only complete layers. complete has the highest of
// each file that has others.
func (t Outdated) ReadsOnly(s *fsmpb.Snapshot, complete map[uint64]uint32) bool {
	return !slices.ContainsFunc(t.tx.chain(s), func(level *fsmpb.Snapshot) bool {
		layer, limited := complete[level.File]
		return limited && level.Layer > layer
	})
}

// markReaders records that volumes read older data from now on.
func (t Outdated) markReaders(file uint64, complete uint32) {
	for _, volume := range t.Readers(file, complete) {
		LostWrites(t).add(volume, t.tx.node(volume), true)
	}
}

// Aside returns the record of a chunk's outdated layers, or nil.
func (t Outdated) Aside(k ChunkKey) *scrubpb.Aside {
	a := &scrubpb.Aside{}
	if !t.tx.getMessage(t.tx.cluster, asideKey(k), a) {
		return nil
	}
	return a
}

// Asides yields the records in the order of their chunks.
func (t Outdated) Asides(yield func(*scrubpb.Aside) bool) {
	for _, key := range keysWith(t.tx.cluster, []byte(asidePrefix)) {
		if a := t.Aside(chunkKeyOf(key[len(asidePrefix):])); a != nil && !yield(a) {
			return
		}
	}
}

// Restorable reports whether a volume or its snapshots have a chunk with outdated layers.
func (t Outdated) Restorable(volume uint64) bool {
	return slices.ContainsFunc(t.tx.statesOf(volume), func(file uint64) bool {
		prefix := prefixedKey(asidePrefix, file)
		key, _ := t.tx.cluster.Cursor().Seek(prefix)
		return len(key) > len(prefix) && slices.Equal(key[:len(prefix)], prefix)
	})
}

func (t Outdated) put(a *scrubpb.Aside) { t.tx.putMessage(t.tx.cluster, asideKey(KeyOf(a.Chunk)), a) }

// change raises the data generation before and after a restoration, so that no backup builds on a
// copy from before or in between.
func (t Outdated) change(c *scrubpb.LossChange) {
	for _, chunk := range c.Restore {
		if a := t.Aside(KeyOf(chunk)); a != nil && !a.Restoring && t.tx.node(chunk.File) != nil {
			a.Restoring = true
			t.put(a)
			t.markReaders(chunk.File, a.Kept)
			t.tx.raiseDataGeneration(chunk.File)
		}
	}
	for _, a := range c.Release {
		k := KeyOf(a.Chunk)
		if !proto.Equal(a, t.Aside(k)) {
			continue
		}
		t.tx.delete(t.tx.cluster, asideKey(k))
		if a.Restoring && t.tx.node(k.File) != nil {
			t.tx.raiseDataGeneration(k.File)
		}
	}
}
