package fsm

import (
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
	"pstorage/meta/snapshots/liveness"
)

// # Compaction
//
// A deleted snapshot stays while files read from it, even if they have overwritten or discarded
// most of it. A compaction is a copy of such a single level that leaves out the dead blocks
// (package liveness). It needs space only for the others.

const (
	// compactionLevel: an implicit snapshot need not have a clone, and gets none once its file is
	// retired. The base of a copy can be in the file of its original.
	compactionLevel = 13
	// maxReaders is the most volumes and snapshots whose tables are read for one compaction.
	maxReaders = 64
)

func hasCompacted(chain []*fsmpb.Snapshot) bool {
	return slices.ContainsFunc(chain, (*fsmpb.Snapshot).GetCompacted)
}

// isCopyCompacted reports whether the copy of a snapshot onto a base may lack dead blocks.
func (tx *txn) isCopyCompacted(of *fsmpb.Snapshot, base []byte) bool {
	chain := tx.chain(of)
	compacts := tx.level() >= compactionLevel && tx.levelsAbove(chain, base) == 1
	return compacts || hasCompacted(chain)
}

// Compaction is a level that may have dead blocks.
type Compaction struct {
	Copy  *Copy
	Query liveness.Query
	// Heads are the readers that are volumes. Their top layers can change.
	Heads []*File
	// Unflushed means that a reader is a pending snapshot.
	Unflushed bool
}

// Compacts reports whether a copy frees dead blocks instead of shortening a chain.
func (c *Copy) Compacts() bool { return c.Levels == 1 }

// sealed reports whether a snapshot can never be opened or get another child.
func (tx *txn) sealed(s *fsmpb.Snapshot) bool {
	s = tx.original(s)
	cloneable := s.Implicit && tx.node(s.File).GetReplacedBy() == 0
	return tx.level() >= compactionLevel && s.Deleting && !cloneable
}

// levelsAbove is replaced for a base that may also be in the file of the original.
func (tx *txn) levelsAbove(chain []*fsmpb.Snapshot, base []byte) int {
	if tx.isBaseInFile(tx.snapshot(base), chain[0]) {
		return 1
	}
	return replaced(chain, base)
}

// isBaseInFile reports whether the copy of a snapshot can have an earlier one of the same file as
// its base. One that is not needed any more may have been merged into the original. Such a
// copy adds a level, for which every chain must have room.
func (tx *txn) isBaseInFile(base, of *fsmpb.Snapshot) bool {
	earlier := base != nil && base.File == of.File && base.Layer < of.Layer
	usable := earlier && tx.level() >= compactionLevel && tx.needed(base) && tx.standIn(base) == base && base.Size == of.Size
	return usable && len(tx.chain(of))+tx.levelsOnTop(of) < DeepChain
}

// levelsOnTop returns the most snapshots that lie above one in any chain.
func (tx *txn) levelsOnTop(s *fsmpb.Snapshot) (most int) {
	for _, child := range tx.childrenOf(s.Id) {
		for _, above := range tx.snapshotsOf(child) {
			most = max(most, 1+tx.levelsOnTop(above))
		}
	}
	return most
}

// compactable reports whether a snapshot's layer would be freed if it had no children. earlier is
// the preceding snapshot that stays in its file, if any.
func (v *View) compactable(s *fsmpb.Snapshot) (earlier *fsmpb.Snapshot, ok bool) {
	if s == nil || !v.sealed(s) || !v.needed(s) || v.node(s.File).GetReplacedBy() == 0 || v.fileCounts(s.File).Chunks == 0 {
		return nil, false
	}
	for _, other := range slices.Backward(v.snapshotsOf(s.File)) {
		if other.Layer != s.Layer && v.needed(other) {
			return other, v.isBaseInFile(other, s)
		}
	}
	return nil, true
}

// Compactable returns the IDs of the snapshots for which Compaction may return a plan.
func (v *View) Compactable() (ids [][]byte) {
	v.eachParent(func(s *fsmpb.Snapshot) {
		if _, ok := v.compactable(s); ok {
			ids = append(ids, s.Id)
		}
	})
	return ids
}

// Compaction returns the plan for a snapshot, or nil if it cannot be compacted.
func (v *View) Compaction(id []byte) *Compaction {
	s := v.snapshot(id)
	earlier, ok := v.compactable(s)
	if !ok {
		return nil
	}
	c := &Compaction{Copy: v.describeCopy(v.chain(s), 1), Query: liveness.Query{Level: liveness.Level{File: s.File, Layer: s.Layer}, Size: s.Size}}
	if earlier != nil {
		c.Copy.Base, c.Query.Above = earlier.Id, earlier.Layer
	}
	if v.addReaders(c, s, nil); len(c.Query.Readers) > maxReaders {
		return nil
	}
	return c
}

// addReaders adds everything that reads from a sealed snapshot (CopyReaders). An unfinished copy
// does not count, because it only ever gets the readers of its original.
func (v *View) addReaders(c *Compaction, s *fsmpb.Snapshot, between []liveness.Level) {
	for _, child := range v.childrenOf(s.Id) {
		if n := v.node(child); !n.GetCopying() && len(c.Query.Readers) <= maxReaders {
			v.addReadersIn(c, child, n, between)
		}
	}
}

// addReadersIn ends at a file's first reader, since later ones see no more of the parent.
func (v *View) addReadersIn(c *Compaction, file uint64, n *fsmpb.Node, between []liveness.Level) {
	upTo := func(layer uint32) []liveness.Level {
		return append(slices.Clone(between), liveness.Level{File: file, Layer: layer})
	}
	for _, s := range v.snapshotsOf(file) {
		switch {
		case !v.needed(s):
		case v.sealed(s), v.left.Has(rules.CopyReaders):
			v.addReaders(c, s, upTo(s.Layer))
		default:
			c.Query.Readers, c.Unflushed = append(c.Query.Readers, upTo(s.Layer)), c.Unflushed || s.Pending
			return
		}
	}
	if n.ReplacedBy == 0 {
		c.Query.Readers, c.Heads = append(c.Query.Readers, upTo(n.Layers[len(n.Layers)-1])), append(c.Heads, v.file(file, n))
	}
}

// HasSpentImplicit reports whether an implicit snapshot of a file still waits to be merged.
func (v *View) HasSpentImplicit(file uint64) bool {
	return slices.ContainsFunc(v.snapshotsOf(file), func(s *fsmpb.Snapshot) bool { return s.Implicit && !v.needed(s) })
}

// HiddenSnapshots returns the deleted snapshots of a volume whose layers are still needed.
func (v *View) HiddenSnapshots(volume uint64) []*fsmpb.Snapshot {
	return slices.DeleteFunc(v.volumeSnapshots(volume), func(s *fsmpb.Snapshot) bool { return !s.Deleting || !v.needed(s) })
}
