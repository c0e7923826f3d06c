package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"pstorage/meta/fsm/fsmpb"
)

// # Clones of volumes
//
// A volume is cloned through an implicit snapshot, which carries the command that creates the
// clone. The entry that would make the snapshot visible executes that command and deletes the
// snapshot. Its layer then stays as long as it has children, like that of any deleted snapshot. If
// the snapshot is given up, or the clone can no longer be created, the layer is merged away. No
// step is left to the caller or to the leader, so neither can leave an orphan by failing.

// checkAnnotations checks the labels of a new snapshot, and the clone of an implicit one.
func (tx *txn) checkAnnotations(f *fsmpb.TakeSnapshot, n *fsmpb.Node) error {
	c := f.Snapshot.GetClone()
	if c == nil {
		return CheckLabels(f.Snapshot.GetLabels())
	}
	size := n.Size
	if f.Length != nil {
		size = *f.Length
	}
	return tx.checkClone(c, f.File, n, size)
}

// CheckClone reports whether a volume could be cloned now.
func (v *View) CheckClone(c *fsmpb.CloneNode, source *File) error {
	return v.checkClone(c, source.ID, source.Node, source.Node.Size)
}

func (tx *txn) checkClone(c *fsmpb.CloneNode, source uint64, n *fsmpb.Node, size uint64) error {
	if chunkSize := c.Attributes.GetChunkSize(); chunkSize != 0 && chunkSize != n.ChunkSize {
		return fmt.Errorf("a clone must have the chunk size of its parent: %w", ErrInvalid)
	}
	if tx.depth(source) >= MaxParents {
		return fmt.Errorf("cannot clone %s: %w", tx.pathOf(source), ErrTooDeep)
	}
	create, err := cloneCreation(c, size)
	if err == nil {
		_, _, err = tx.checkCreate(create)
	}
	return err
}

// cloneCreation returns the command that creates the file of a clone, given the size of its parent.
func cloneCreation(c *fsmpb.CloneNode, size uint64) (*fsmpb.CreateNode, error) {
	if c.Size != 0 && c.Size < size {
		return nil, fmt.Errorf("%s: a clone of %d bytes cannot be smaller than its source, which has %d bytes: %w", c.Path, c.Size, size, ErrInvalid)
	}
	return &fsmpb.CreateNode{Path: c.Path, Size: cmp.Or(c.Size, size), Attributes: c.Attributes, Created: c.Created, Creation: c.Creation, Labels: c.Labels}, nil
}

// finishImplicit creates the clone of an implicit snapshot, if it has one, once that is flushed,
// and deletes the snapshot. It does nothing to other snapshots.
func (tx *txn) finishImplicit(s *fsmpb.Snapshot) {
	if s.Pending || !s.Implicit {
		return
	}
	if c := s.Clone; c != nil {
		s.Clone, c.Snapshot = nil, s.Id
		tx.putSnapshot(s)
		_, _ = tx.clone(c) // if the clone is missing, the leader finds the reason with CheckClone
	}
	tx.hide(s)
}

// completed reports whether a snapshot was taken and not given up or deleted by a user since.
func completed(s *fsmpb.Snapshot) bool {
	return s != nil && (!s.Deleting || s.Implicit && !s.Pending)
}

// cloneSource returns a snapshot that can get another clone. An implicit one can as long as it has
// a clone: after that, its layer may be partly merged. Once it is sealed, it may be compacted.
func (tx *txn) cloneSource(id []byte) (*fsmpb.Snapshot, error) {
	if s := tx.snapshot(id); s.GetImplicit() && !s.Pending && tx.needed(tx.standIn(s)) && !tx.sealed(s) {
		return s, nil
	}
	return tx.liveSnapshot(id)
}

// CloneSource returns a snapshot that can get another clone, even if it is implicit.
func (v *View) CloneSource(id []byte) (*fsmpb.Snapshot, error) { return v.cloneSource(id) }

// UnchangedSince returns the ID of an implicit snapshot that still equals a volume, because no
// client has opened the volume since. It returns nil if there is none.
func (v *View) UnchangedSince(f *File) []byte {
	if f.Node.Holder != nil || f.Node.Epoch == 0 {
		return nil
	}
	for _, s := range slices.Backward(v.snapshotsOf(f.ID)) {
		if s.Implicit && s.IdleEpoch == f.Node.Epoch && s.Size == f.Node.Size && v.needed(s) {
			return s.Id
		}
	}
	return nil
}

// PendingClone returns the ID of the pending snapshot of a file that will create the clone with
// this UUID, or nil.
func (v *View) PendingClone(file uint64, c *fsmpb.Creation) []byte {
	for _, s := range v.pendingOf(file) {
		if bytes.Equal(s.Clone.GetCreation().GetUuid(), c.Uuid) {
			return s.Id
		}
	}
	return nil
}
