package fsm

import (
	"bytes"
	"cmp"
	"path"
	"slices"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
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

// checkUnmirrored fails for a volume of a mirror that is closed or has no trees.
func (tx *txn) checkUnmirrored(file uint64, n *fsmpb.Node, action string) error {
	m := tx.mirror(n.GetMirror())
	if m == nil {
		return nil
	}
	advice := "remove the mirror first"
	if m.Trees {
		advice += ", or do this at the primary site"
	} else if !closes(m) {
		advice += ", or upgrade both sites and run mirror sync"
	}
	return refusef("%s belongs to mirror %s and cannot be %s; %s", tx.pathOf(file), m.Name, action, advice)
}

// mayOpen checks the ticket of a grant. For a mirrored volume, the ID of the incoming point admits
// its receiver, and the ID of the mirror admits a client that only fences the volume (R21closed).
func (tx *txn) mayOpen(file uint64, n *fsmpb.Node, ticket []byte) error {
	m := tx.mirror(n.Mirror)
	switch {
	case m == nil && n.Incoming == nil && tx.mirror(ticket) != nil: // the primary of a mirror with trees
		return nil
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
	if f.Idle && f.Snapshot.GetDescription() == metapb.MirrorDescription {
		return nil
	}
	return tx.checkPrimary(f.File, n)
}

// checkNoPoint fails for a snapshot that a mirror needs. The record that sweep is changing is not
// stored yet, so this is a check of the command, and not of deleteSnapshot.
func (tx *txn) checkNoPoint(id []byte) error {
	s := tx.snapshot(id)
	if s.GetDescription() != metapb.MirrorDescription {
		return nil
	}
	volume := tx.volumeOf(s.File)
	n := tx.node(volume)
	m := tx.mirror(n.GetMirror())
	if m == nil {
		return nil
	}
	position := slices.IndexFunc(m.Volumes, func(u []byte) bool { return bytes.Equal(u, tx.uuidOf(volume, n)) })
	if m.Trees && hasPointNamed(m.Points(), s.Name) || !m.Trees && isOfPoint(m, position, id) {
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

// checkMirrorLength refuses a size that only a mirror with trees can replicate.
func (tx *txn) checkMirrorLength(file uint64, n *fsmpb.Node, action string) error {
	if tx.mirror(n.Mirror).GetTrees() {
		return nil
	}
	return tx.checkUnmirrored(file, n, action)
}

// checkMirrorSwitch allows a user's rollback only at the primary.
func (tx *txn) checkMirrorSwitch(c *fsmpb.SwitchSnapshot) error {
	n, s := tx.node(c.File), tx.snapshot(c.Id)
	if n != nil && s != nil && s.Size < n.Size {
		return cmp.Or(tx.checkMirrorLength(c.File, n, "rolled back to a smaller size"), tx.checkPrimary(c.File, n))
	}
	return tx.checkPrimary(c.File, n)
}

// switchUnmirrored is switchTo for a user's request.
func (tx *txn) switchUnmirrored(c *fsmpb.SwitchSnapshot) (*File, error) {
	if c.Restored != 0 {
		return KeptSnapshots{tx}.restore(c)
	}
	if err := tx.checkMirrorSwitch(c); err != nil {
		return nil, err
	}
	return tx.switchTo(c)
}

// checkMirrorResize allows a mirrored volume to grow at the primary.
func (tx *txn) checkMirrorResize(file uint64, n *fsmpb.Node, size uint64) error {
	if size%mirrorSector != 0 {
		return cmp.Or(tx.checkMirrorLength(file, n, "given a size that is not a multiple of 512"), tx.checkPrimary(file, n))
	}
	return tx.checkPrimary(file, n)
}

// checkMirrorCommand keeps users from changing the entries that a closed mirror maintains. The
// mirror's own steps call the same functions as these commands, so the check cannot be in those.
func (tx *txn) checkMirrorCommand(c *fsmpb.Command) error {
	switch c := c.Command.(type) {
	case *fsmpb.Command_Create:
		return tx.checkParentOpen(c.Create.GetPath())
	case *fsmpb.Command_Clone:
		return tx.checkParentOpen(c.Clone.GetPath())
	case *fsmpb.Command_TakeSnapshots:
		for _, f := range c.TakeSnapshots.GetFiles() {
			if clone := f.GetSnapshot().GetClone(); clone != nil {
				return tx.checkParentOpen(clone.Path)
			}
		}
	case *fsmpb.Command_AddLun:
		if c.AddLun.GetVolume() == nil {
			return tx.checkParentOpen(volumePath(c.AddLun.GetName(), c.AddLun.GetNumber()))
		}
	case *fsmpb.Command_MakeInode:
		return tx.checkUnmaintained(c.MakeInode.GetFolder())
	case *fsmpb.Command_ChangeInode:
		return tx.checkUnmaintained(c.ChangeInode.GetId())
	case *fsmpb.Command_WriteContent:
		return tx.checkUnmaintained(c.WriteContent.GetId())
	case *fsmpb.Command_RemoveName:
		return tx.checkEntryOpen(c.RemoveName.GetFolder(), c.RemoveName.GetName())
	case *fsmpb.Command_Rename:
		r := c.Rename
		return cmp.Or(tx.checkEntryOpen(r.GetFolder(), r.GetName()), tx.checkUnmaintained(r.GetNewFolder()), tx.checkEntryOpen(r.GetNewFolder(), r.GetNewName()))
	}
	return nil
}

// checkUnmaintained fails for a node that a closed mirror with trees keeps equal to the peer's.
func (tx *txn) checkUnmaintained(id uint64) error {
	if n := tx.node(id); tx.mirror(n.GetMirror()).GetTrees() {
		return tx.checkPrimary(id, n)
	}
	return nil
}

func (tx *txn) checkEntryOpen(directory uint64, name string) error {
	return tx.checkUnmaintained(number(tx.names.Get(nameKeyOf(directory, name))))
}

// checkParentOpen is checkUnmaintained for the nearest existing directory above a path.
func (tx *txn) checkParentOpen(file string) error {
	return tx.checkUnmaintained(tx.directoryAbove(file))
}

// directoryAbove returns the directory that contains a path, or its nearest existing ancestor.
func (tx *txn) directoryAbove(file string) uint64 {
	for above := path.Dir(file); len(above) > 1 && len(above) <= MaxPath; above = path.Dir(above) {
		if id, n, err := tx.find(above); err == nil && n.Directory {
			return id
		}
	}
	return Root
}

func hasPointNamed(points []*mirrorpb.Point, name string) bool {
	return slices.ContainsFunc(points, func(p *mirrorpb.Point) bool { return mirrorpb.SnapshotName(p.Id) == name })
}
