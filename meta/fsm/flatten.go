package fsm

import (
	"cmp"
	"fmt"
	"slices"

	"pstorage/internal/english"
	"pstorage/meta/fsm/fsmpb"
)

// flatten orders the holder of a file to copy what the file reads from its parent, or, with cancel,
// to stop that. It does nothing to a file without a parent.
func (tx *txn) flatten(c *fsmpb.Flatten) (*File, error) {
	n, err := tx.checkFlatten(c.File, c.Cancel)
	if err != nil {
		return nil, err
	}
	parents := tx.chain(tx.parent(n))
	if err := cmp.Or(tx.checkUndiverged(parents), packTable{tx}.checkDetach(parents, c.File)); err != nil && !c.Cancel {
		return nil, fmt.Errorf("%s: %w", tx.pathOf(c.File), err)
	}
	if len(n.ParentSnapshot) > 0 {
		n.Flattening = !c.Cancel
		tx.putChild(c.File, n)
	}
	return tx.file(c.File, n), nil
}

// checkFlatten returns the node of a file that can be flattened. Such a file has no snapshots:
// their layers lack the same blocks, and would still need the parent.
func (tx *txn) checkFlatten(file uint64, cancel bool) (*fsmpb.Node, error) {
	n, err := tx.namedNode(file)
	switch {
	case err != nil || len(n.ParentSnapshot) == 0 || cancel:
	case len(n.Mirror) > 0:
		err = tx.checkUnmirrored(file, n, "flattened")
	case len(n.Layers) > 1 && !slices.ContainsFunc(tx.snapshotsOf(file), tx.needed):
		err = fmt.Errorf("%s has %s %w: %w", tx.pathOf(file), english.Count(len(n.Layers)-1, "snapshot"), ErrMerging, ErrHasSnapshots)
	case len(n.Layers) > 1:
		err = fmt.Errorf("%s has %s%s: %w", tx.pathOf(file), english.Count(len(n.Layers)-1, "snapshot"), cloneAdvice(tx, file), ErrHasSnapshots)
	case n.Incoming != nil: // an import ends with a snapshot
		err = fmt.Errorf("%s: %w", tx.pathOf(file), ErrImporting)
	}
	return n, err
}

// cloneAdvice mentions the clones of a file's snapshots. Such a snapshot may be hidden, and stays
// for as long as it has a clone. The clones are not named, because they may be another tenant's.
func cloneAdvice(tx *txn, file uint64) (advice string) {
	for _, s := range tx.snapshotsOf(file) {
		if len(tx.clonesOf(s)) > 0 {
			return " with clones (flatten or delete those first)"
		} else if len(tx.cloneFiles(s)) > 0 {
			advice = " with clones in the trash (purge those first)"
		}
	}
	return advice
}

// flattened notes that a file does not need its parent any more. The holder reports that when it
// has copied every missing block. No snapshot is taken of a file while it is being flattened, so
// its only layer has them all.
func (tx *txn) flattened(c *fsmpb.Flattened) (*File, error) {
	n, err := tx.held(c.File, c.Epoch, c.Client)
	switch {
	case err != nil:
		return nil, err
	case len(n.ParentSnapshot) == 0:
		return tx.file(c.File, n), nil // it was noted before
	case !n.Flattening:
		return nil, fmt.Errorf("%s: %w", tx.pathOf(c.File), ErrNotFlattening)
	case n.ReconciledEpoch != n.Epoch:
		return nil, fmt.Errorf("%s: epoch %d, reconciled %d: %w", tx.pathOf(c.File), n.Epoch, n.ReconciledEpoch, ErrNotReconciled)
	}
	former := tx.parentVolume(n)
	LostChunks{tx}.inherit(c.File, n)
	n.Flattening = false
	tx.reparent(c.File, n, nil)
	tx.pruneRetired(former)
	return tx.file(c.File, n), nil
}

// leaveParent removes a file from the index of children; the caller changes its node.
func (tx *txn) leaveParent(file uint64, n *fsmpb.Node) {
	if len(n.ParentSnapshot) > 0 {
		tx.delete(tx.children, childKey(n.ParentSnapshot, file))
	}
}

// Flattening calls yield for every file that is being flattened, until it returns false.
func (v *View) Flattening(yield func(file uint64, n *fsmpb.Node) bool) {
	c := v.children.Cursor()
	for k, flattening := c.First(); k != nil; k, flattening = c.Next() {
		if len(flattening) == 0 {
			continue
		}
		if file := number(k[SnapshotIDSize:]); !yield(file, v.node(file)) {
			return
		}
	}
}

// CheckFlatten tells whether the command would be refused now.
func (v *View) CheckFlatten(file uint64, cancel bool) error {
	if err := v.checkLevel(&fsmpb.Command{Command: &fsmpb.Command_Flatten{Flatten: &fsmpb.Flatten{File: file, Cancel: cancel}}}); err != nil {
		return err
	}
	_, err := v.checkFlatten(file, cancel)
	return err
}
