package fsm

import (
	"bytes"
	"hash/fnv"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// # Pending snapshots
//
// A snapshot is taken at once, and the holder flushes it afterwards, while its users' writes go on
// (R11flush). Until the holder reports that, the snapshot is pending and cannot be opened: so
// whatever a client reads from a snapshot is durable. A pending snapshot is given up, and handled
// like a deleted one, if its data may have been lost before the flush (R11loss), or if the file
// gets another holder, which cannot vouch for them. If the holder leaves the file clean, it has
// flushed everything.

// snapshotFlushed makes the snapshots visible that the holder has flushed.
func (tx *txn) snapshotFlushed(c *fsmpb.SnapshotFlushed) error {
	n, err := tx.held(c.File, c.Epoch, c.Client)
	if err != nil {
		return err
	}
	tx.show(c.File, n, c.Layer)
	return nil
}

// show makes the pending snapshots of layers below one visible, or gives them up.
func (tx *txn) show(file uint64, n *fsmpb.Node, below uint32) {
	for _, was := range tx.pendingOf(file) {
		s := tx.snapshot(was.Id) // read again, since an earlier one may have been given up, which changes this one's parent
		switch {
		case s.Layer >= below:
		case s.Losses != n.Losses && !tx.left.Has(rules.R11loss):
			tx.hide(s)
		default:
			s.Pending = false
			tx.putSnapshot(s)
			tx.finishImplicit(s)
		}
	}
}

// giveUpSnapshots hides the snapshots of a request that still exist.
func (tx *txn) giveUpSnapshots(c *fsmpb.GiveUpSnapshots) error {
	for _, id := range c.Ids {
		if s := tx.snapshot(id); s != nil && !s.Deleting && len(tx.childrenOf(tx.standIn(s).Id)) == 0 {
			tx.hide(s)
		}
	}
	return nil
}

// giveUpPending gives up a file's pending snapshots: the holder that should have flushed them holds
// the file no more.
func (tx *txn) giveUpPending(file uint64) {
	for _, s := range tx.pendingOf(file) {
		tx.hide(tx.snapshot(s.Id))
	}
}

func (tx *txn) pendingOf(file uint64) (out []*fsmpb.Snapshot) {
	for _, s := range seen(tx.snapshotsOf(file)) {
		if s.Pending {
			out = append(out, s)
		}
	}
	return out
}

// hide hides a snapshot, and gives its children to its parent.
func (tx *txn) hide(s *fsmpb.Snapshot) {
	volume := tx.volumeOf(s.File)
	s.Deleting, s.Protected = true, false // pending or not, since its data may never be flushed now
	tx.putSnapshot(s)
	tx.setParents(s.File, s.Layer, s.Parent)
	for _, file := range tx.statesOf(volume) {
		if copied := tx.copyIn(file); bytes.Equal(copied.GetParent(), s.Id) {
			tx.setParents(file, 0, tx.ownOnly(volume, s.Parent))
		}
	}
	tx.pruneRetired(volume)
}

// setParents records the predecessor of a file's snapshots from a layer on, up to the first one
// that users see. It continues in the children of hidden ones, except in copies, which have the
// predecessor of their original.
func (tx *txn) setParents(file uint64, from uint32, parent []byte) {
	for _, s := range tx.snapshotsOf(file) {
		if s.Layer < from || !tx.needed(s) {
			continue
		}
		s.Parent = parent
		tx.putSnapshot(s)
		if !s.Deleting {
			return
		}
		for _, child := range tx.childrenOf(s.Id) {
			if tx.copyIn(child) == nil {
				tx.setParents(child, 0, parent)
			}
		}
	}
}

// shown leaves out the snapshots that are being deleted or pending.
func shown(all []*fsmpb.Snapshot) (out []*fsmpb.Snapshot) {
	for _, s := range seen(all) {
		if !s.Pending {
			out = append(out, s)
		}
	}
	return out
}

// Took tells whether there is a snapshot with the id, which may be pending.
func (v *View) Took(id []byte) bool {
	return completed(v.snapshot(id))
}

// Unflushed returns the lowest layer of a file that may have unflushed writes, or 0 if its
// snapshots do not show that. A flush covers all layers below it too.
func (v *View) Unflushed(file uint64) (layer uint32) {
	for _, s := range slices.Backward(v.snapshotsOf(file)) {
		if !s.Pending {
			if layer == 0 && !s.Deleting && !s.Implicit { // a readable snapshot is durable
				layer = s.Layer + 1
			}
			break
		}
		layer = s.Layer
	}
	return layer
}

// Progress tells whether all snapshots of a request can be read, or one was given up.
func (v *View) Progress(taken *Taken) (all, gone bool) {
	all = true
	for _, s := range taken.Snapshots {
		is := v.snapshot(s.Id)
		gone = gone || !completed(is)
		all = all && is != nil && !is.Pending
	}
	return all && !gone, gone
}

// groupLevel: snapshots that are taken together record that (Snapshot.group).
const groupLevel = 12

// MarkGroup records in the snapshots of a command that they are taken together.
func (v *View) MarkGroup(c *fsmpb.TakeSnapshots) {
	if len(c.Files) < 2 || v.level() < groupLevel {
		return
	}
	digest := fnv.New64a()
	for _, f := range c.Files {
		digest.Write(f.Snapshot.Id)
	}
	for _, f := range c.Files {
		f.Snapshot.Group = digest.Sum64()
	}
}

// Broken returns the snapshots of a command if some were given up since, and some still exist; else
// nil. One without a record was merged away if the others show that it was taken with them.
func (v *View) Broken(c *fsmpb.TakeSnapshots) *Taken {
	taken, left, missing, together := &Taken{}, 0, false, true
	for _, f := range c.Files {
		s := v.snapshot(f.Snapshot.GetId())
		switch {
		case s == nil:
			s, missing = f.Snapshot, true
		case s.File != f.File:
			return nil
		case !s.Deleting:
			left++
		}
		together = together && s.Group != 0 && s.Group == f.Snapshot.Group
		taken.Snapshots = append(taken.Snapshots, s)
	}
	if left == 0 || left == len(c.Files) || missing && !together {
		return nil
	}
	return taken
}
