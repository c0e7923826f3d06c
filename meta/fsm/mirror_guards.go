package fsm

import (
	"bytes"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// The functions in this file keep other commands from breaking a mirror.

// ClosedByMirror reports whether a mirror keeps users from opening a volume.
func (v *View) ClosedByMirror(n *fsmpb.Node) bool { return closes(v.mirror(n.Mirror)) }

// CheckPrimary returns the error for a user of such a volume.
func (v *View) CheckPrimary(f *File) error { return v.checkPrimary(f.ID, f.Node) }

func closes(m *mirrorpb.Mirror) bool {
	return m != nil && (m.Role != mirrorpb.Role_PRIMARY || m.Incoming != nil)
}

// checkPrimary fails for a volume that its mirror has closed.
func (tx *txn) checkPrimary(file uint64, n *fsmpb.Node) error {
	if m := tx.mirror(n.GetMirror()); closes(m) {
		return refusef("%s belongs to mirror %s, which is not primary at this site; use mirror promote or mirror clone", tx.pathOf(file), m.Name)
	}
	return nil
}

// checkUnmirrored fails for any volume of a mirror.
func (tx *txn) checkUnmirrored(file uint64, n *fsmpb.Node, action string) error {
	if m := tx.mirror(n.GetMirror()); m != nil {
		return refusef("%s belongs to mirror %s and cannot be %s; remove the mirror first", tx.pathOf(file), m.Name, action)
	}
	return nil
}

// mayOpen checks the ticket of a grant. For a mirrored volume, the ID of the incoming point admits
// its receiver, and the ID of the mirror admits a client that only fences the volume (R21closed).
func (tx *txn) mayOpen(file uint64, n *fsmpb.Node, ticket []byte) error {
	m := tx.mirror(n.Mirror)
	switch {
	case m == nil:
		return tx.mayImport(file, n, ticket)
	case len(ticket) == 0:
		return tx.checkPrimary(file, n)
	case bytes.Equal(ticket, m.Id), m.Role == mirrorpb.Role_SECONDARY && bytes.Equal(ticket, m.Incoming.GetPoint().GetId()):
		return nil
	}
	return changedMeanwhile(m)
}

// checkMirrorTake allows only the mirror's own snapshots of a closed volume. Another one could show
// half of a transfer.
func (tx *txn) checkMirrorTake(f *fsmpb.TakeSnapshot, n *fsmpb.Node) error {
	if f.Idle && f.Snapshot.GetDescription() == mirrorpb.SnapshotDescription {
		return nil
	}
	return tx.checkPrimary(f.File, n)
}

// checkNoPoint fails for a snapshot that a mirror needs. The record that sweep is changing is not
// stored yet, so this is a check of the command, and not of deleteSnapshot.
func (tx *txn) checkNoPoint(id []byte) error {
	s := tx.snapshot(id)
	if s.GetDescription() != mirrorpb.SnapshotDescription {
		return nil
	}
	volume := tx.volumeOf(s.File)
	n := tx.node(volume)
	m := tx.mirror(n.GetMirror())
	if m == nil {
		return nil
	}
	if i := slices.IndexFunc(m.Volumes, func(u []byte) bool { return bytes.Equal(u, tx.uuidOf(volume, n)) }); isOfPoint(m, i, id) {
		return refusef("mirror %s needs snapshot %s, and deletes it when a newer one has been replicated", m.Name, SnapshotLabel(s))
	}
	return nil
}

// deleteUnmirrored is deleteSnapshot for a user's request.
func (tx *txn) deleteUnmirrored(c *fsmpb.DeleteSnapshot) (*fsmpb.Snapshot, error) {
	if err := tx.checkNoPoint(c.Id); err != nil {
		return nil, err
	}
	return tx.deleteSnapshot(c)
}

// checkMirrorSwitch allows a user's rollback only at the primary, and only if it does not shrink
// the volume, which an increment could not express.
func (tx *txn) checkMirrorSwitch(c *fsmpb.SwitchSnapshot) error {
	n, s := tx.node(c.File), tx.snapshot(c.Id)
	if n != nil && s != nil && s.Size < n.Size {
		return tx.checkUnmirrored(c.File, n, "rolled back to a smaller size")
	}
	return tx.checkPrimary(c.File, n)
}

// switchUnmirrored is switchTo for a user's request.
func (tx *txn) switchUnmirrored(c *fsmpb.SwitchSnapshot) (*File, error) {
	if err := tx.checkMirrorSwitch(c); err != nil {
		return nil, err
	}
	return tx.switchTo(c)
}

// checkMirrorResize allows a mirrored volume to grow at the primary, by whole sectors.
func (tx *txn) checkMirrorResize(file uint64, n *fsmpb.Node, size uint64) error {
	if size%mirrorSector != 0 {
		return tx.checkUnmirrored(file, n, "given a size that is not a multiple of 512")
	}
	return tx.checkPrimary(file, n)
}
