package fsm

import (
	"bytes"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// # Copies
//
// Each rollback and each clone adds a level to a chain of parents. A copy shortens the chain: it is
// a hidden snapshot with the contents of another one, the original, but with fewer levels below it.
//
//  1. BeginCopy creates a file as a clone of the original, and as a retired state of the original's
//     volume. It is the only kind of retired state that can be opened.
//  2. A client that the leader has chosen writes into it every block that the base, a lower
//     snapshot of the chain, does not supply. It flushes the file and closes it.
//  3. EndCopy makes the base the file's parent, takes the snapshot, and gives it the children of
//     the original. The levels in between are pruned unless they are needed otherwise.
//
// No existing layer changes, so a copy can be abandoned at any time before the last step.

// blockSize is the unit in which a layer has data.
const blockSize = 4096

// chain returns a snapshot and all that it reads from, the nearest first.
func (tx *txn) chain(s *fsmpb.Snapshot) (levels []*fsmpb.Snapshot) {
	for ; s != nil && len(levels) <= MaxParents; s = tx.snapshot(tx.node(s.File).GetParentSnapshot()) {
		levels = append(levels, s)
	}
	return levels
}

// standIn returns the snapshot that a new child of s reads from: its copy if it has one.
func (tx *txn) standIn(s *fsmpb.Snapshot) *fsmpb.Snapshot {
	if copied := tx.snapshot(s.Copy); copied != nil {
		return copied
	}
	return s
}

// original returns the snapshot that s is a copy of, if that still exists, or else s.
func (tx *txn) original(s *fsmpb.Snapshot) *fsmpb.Snapshot {
	if of := tx.snapshot(s.CopyOf); of != nil {
		return of
	}
	return s
}

// OriginalID returns the ID of the snapshot that s is a copy of, or else its own.
func OriginalID(s *fsmpb.Snapshot) []byte {
	if len(s.GetCopyOf()) > 0 {
		return s.CopyOf
	}
	return s.GetId()
}

// copyIn returns the snapshot of a file that holds a finished copy, and nil for other files.
func (tx *txn) copyIn(file uint64) *fsmpb.Snapshot {
	if s := tx.snapshot(tx.layers.Get(layerKey(file, FirstLayer))); len(s.GetCopyOf()) > 0 {
		return s
	}
	return nil
}

// ownOnly returns the ID of a snapshot if it belongs to the volume, or else nil. A copy records no
// other predecessor, since it may not keep that one from being deleted with its volume.
func (tx *txn) ownOnly(volume uint64, id []byte) []byte {
	if s := tx.snapshot(id); s != nil && tx.volumeOf(s.File) == volume {
		return id
	}
	return nil
}

// replaced returns how many levels of a chain lie above a base, or 0 if a copy cannot have that
// base.
func replaced(chain []*fsmpb.Snapshot, base []byte) int {
	if len(base) == 0 {
		return len(chain)
	}
	at := slices.IndexFunc(chain, func(s *fsmpb.Snapshot) bool { return bytes.Equal(s.Id, base) })
	if at < 1 {
		return 0
	}
	// A file that was truncated and extended hides a part of the base, which the copy would show.
	shown := min(chain[0].Size, chain[at].Size)
	if slices.ContainsFunc(chain[:at], func(s *fsmpb.Snapshot) bool { return s.Size < shown }) {
		return 0
	}
	return at
}

// beginCopy creates the file for a copy. A volume has one unfinished copy at most.
func (tx *txn) beginCopy(c *fsmpb.BeginCopy) (*File, error) {
	of := tx.snapshot(c.Snapshot)
	if of == nil || len(tx.childrenOf(of.Id)) == 0 || tx.levelsAbove(tx.chain(of), c.Base) == 0 {
		return nil, fmt.Errorf("the chain of snapshot %s: %w", snapshotName(c.Snapshot), ErrConflict)
	}
	volume := tx.volumeOf(of.File)
	if slices.ContainsFunc(tx.statesOf(volume), func(file uint64) bool { return tx.node(file).GetCopying() }) {
		return nil, fmt.Errorf("%s has an unfinished copy: %w", tx.pathOf(volume), ErrConflict)
	}
	id := tx.count(lastNodeKey)
	return tx.file(id, addCopy(tx, id, of, c.Base)), nil
}

// addCopy is beginCopy after its checks.
func addCopy(tx *txn, id uint64, of *fsmpb.Snapshot, base []byte) *fsmpb.Node {
	volume := tx.volumeOf(of.File)
	named := tx.node(volume)
	n := &fsmpb.Node{Parent: named.Parent, Name: named.Name, ChunkSize: named.ChunkSize, Size: (of.Size + blockSize - 1) / blockSize * blockSize,
		Layers: []uint32{FirstLayer}, Clean: true, Created: named.Created, ParentSnapshot: of.Id, ReplacedBy: volume, Copying: true, CopyBase: base}
	tx.putChild(id, n)
	tx.putRetired(id, n)
	return n
}

// endCopy puts a copy in the place of its original, or deletes it.
func (tx *txn) endCopy(c *fsmpb.EndCopy) error {
	n, err := tx.checkEndCopy(c)
	if err != nil {
		return err
	}
	if c.Abort {
		tx.forgetNode(c.File, n)
		return nil
	}
	replaceOriginal(tx, c.File, n, c.Id)
	return nil
}

// replaceOriginal makes a complete copy the snapshot with an ID, in the place of its original.
func replaceOriginal(tx *txn, file uint64, n *fsmpb.Node, id []byte) {
	LostChunks{tx}.inherit(file, n)
	of := tx.parent(n)
	original := tx.original(of)
	s := &fsmpb.Snapshot{Id: id, File: file, Layer: FirstLayer, Size: of.Size, Name: of.Name, Created: of.Created, Losses: n.Losses,
		Deleting: true, Deferred: of.Deferred, Implicit: of.Implicit, CopyOf: OriginalID(of), Parent: tx.ownOnly(n.ReplacedBy, seenAs(of)),
		Compacted: tx.isCopyCompacted(of, n.CopyBase)}
	original.Copy = s.Id
	tx.putSnapshot(original)
	tx.putSnapshot(s)
	n.Layers, n.Copying = append(n.Layers, tx.layerAfter(FirstLayer)), false
	base := n.CopyBase
	n.CopyBase = nil
	tx.reparent(file, n, base)
	for _, child := range tx.childrenOf(of.Id) {
		tx.reparent(child, tx.node(child), s.Id)
	}
	tx.setParents(file, 0, s.Parent)
	tx.pruneRetired(n.ReplacedBy)
}

// reparent stores a file with another parent, or with none.
func (tx *txn) reparent(file uint64, n *fsmpb.Node, parent []byte) {
	tx.leaveParent(file, n)
	if n.ParentSnapshot = parent; len(parent) == 0 {
		tx.putNode(file, n)
		return
	}
	tx.putChild(file, n)
}

// checkEndCopy returns the node of an unfinished copy if the command is possible (Copy).
func (tx *txn) checkEndCopy(c *fsmpb.EndCopy) (*fsmpb.Node, error) {
	n := tx.node(c.File)
	switch {
	case !n.GetCopying():
		return nil, fmt.Errorf("file %d is not an unfinished copy: %w", c.File, ErrNotFound)
	case c.Abort:
		return n, nil
	case len(c.Id) != SnapshotIDSize || tx.snapshot(c.Id) != nil:
		return nil, fmt.Errorf("snapshot ID %x: %w", c.Id, ErrInvalid)
	case !n.Clean || n.Epoch == 0 || n.Epoch != c.Epoch:
		return nil, fmt.Errorf("copy %d: epoch %d, expected %d with no lease holder: %w", c.File, n.Epoch, c.Epoch, ErrConflict)
	case tx.spoiled(c.File, n):
		return nil, fmt.Errorf("copy %d has lost or torn blocks, or no base: %w", c.File, ErrConflict)
	}
	of := tx.parent(n)
	return n, tx.checkFollowers(of, tx.isCopyCompacted(of, n.CopyBase))
}

// spoiled reports whether an unfinished copy can never replace its original.
func (tx *txn) spoiled(file uint64, n *fsmpb.Node) bool {
	torn := LostWrites{tx}.concerns(tornPrefix, file, FirstLayer)
	return n.LostBlocks > 0 || torn || tx.levelsAbove(tx.chain(tx.parent(n)), n.CopyBase) == 0
}

// checkFollowers fails if a file that reads from a snapshot, directly or not, has a holder that
// would keep reading the replaced levels (CopyHolders).
func (tx *txn) checkFollowers(s *fsmpb.Snapshot, compacted bool) error {
	if tx.left.Has(rules.CopyHolders) {
		return nil
	}
	for _, child := range tx.childrenOf(s.Id) {
		h := tx.node(child).GetHolder()
		mayFollow := !compacted || h.GetChecksDeletion()
		if follows := h.GetFollowsCopies() && mayFollow; h != nil && !follows {
			return fmt.Errorf("%s is open on %s: %w", tx.pathOf(child)[1:], h.Host, ErrOldHolder)
		}
		for _, above := range tx.snapshotsOf(child) {
			if err := tx.checkFollowers(above, compacted); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkCopying: an unfinished copy has a single layer, and its original has other children.
func (v *View) checkCopying(id uint64, n *fsmpb.Node) error {
	if of := v.parent(n); of == nil || v.volumeOf(of.File) != n.ReplacedBy || len(n.Layers) != 1 || n.Emptying || !v.keeps(id, n) {
		return fmt.Errorf("file %d is an invalid or unneeded copy: %v: %w", id, n, ErrCorrupt)
	}
	return nil
}
