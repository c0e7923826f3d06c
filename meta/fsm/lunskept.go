package fsm

import (
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

// A kept LUN presents a volume that existed before the LUN and outlives it. Front ends open a LUN's
// volume by path, so the volume can be neither renamed nor deleted until the LUN is removed.

// keptLevel is the level of kept LUNs (AddLun.volume).
const keptLevel = 12

// addKeptLun makes an existing volume a LUN. The leader has checked that no client holds it.
// The LUN can replace an export, so that the volume is never open to all NBD clients in between.
func (tx *txn) addKeptLun(t *fsmpb.Target, l *fsmpb.Lun, seen *fsmpb.VolumeEpoch, replaces string) (*fsmpb.Target, error) {
	n, err := tx.namedNode(seen.File)
	if err != nil {
		return nil, err
	}
	path := tx.pathOf(seen.File)
	if n.Epoch != seen.Epoch {
		return nil, fmt.Errorf("%s was opened concurrently: %w", path, ErrConflict)
	}
	if err := tx.checkKept(t, path, n, replaces); err != nil {
		return nil, err
	}
	if err := checkLun(t, l, n.Size); err != nil {
		return nil, fmt.Errorf("target %s: %w", t.Name, err)
	}
	if replaces != "" && tx.export(replaces).GetPath() == path {
		if err := tx.deleteExport(&fsmpb.DeleteExport{Name: replaces}); err != nil {
			return nil, err
		}
	}
	l.File, l.Kept = seen.File, true
	tx.assignVolume(l.File, n, t.Name)
	return tx.insertLun(t, l), nil
}

// CheckKept fails if a file cannot become a LUN of a target. It ignores the export that the LUN
// replaces, if any.
func (v *View) CheckKept(t *fsmpb.Target, f *File, replaces string) error {
	return v.checkKept(t, f.Path, f.Node, replaces)
}

func (tx *txn) checkKept(t *fsmpb.Target, path string, n *fsmpb.Node, replaces string) error {
	switch {
	case n.Directory || n.Link != "" || n.Removed:
		return fmt.Errorf("%s is not a volume: %w", path, ErrInvalid)
	case n.Name == descriptorName:
		return fmt.Errorf("%s describes a ploop disk; add it as a disk, not as a volume: %w", path, ErrInvalid)
	case n.Small != 0 || n.Capacity > n.Size:
		return fmt.Errorf("the size of %s is controlled by a mount, so it cannot be a LUN: %w", path, ErrInvalid)
	case n.Target != "":
		return fmt.Errorf("%s is already %w as a LUN of target %s", path, ErrInUse, n.Target)
	case len(n.Attachments.GetHosts()) > 0: // they would bar the hosts that the target moves to
		return attachedError(path, n.Attachments.Hosts)
	case n.Incoming != nil:
		return fmt.Errorf("%s: %w", path, ErrImporting)
	}
	for _, key := range keysWith(tx.exports, nil) {
		if e := tx.export(string(key)); e.GetPath() == path && e.GetSnapshot() == "" && e.Name != replaces {
			return fmt.Errorf("%s is %w by the NBD export %s; remove the export first", path, ErrInUse, e.Name)
		}
	}
	return resourceTable{tx}.claimVolume(path, ResourceOf(t), "use a clone")
}

// assignVolume gives a kept volume to a target, or to none. It clears the reservations and the
// record of initiators, which describe the LUN that the volume was before. Otherwise an unfinished
// SANITIZE would resume, and an initiator that once knew the volume would pass the check against
// reused LUN numbers.
func (tx *txn) assignVolume(file uint64, n *fsmpb.Node, target string) {
	if r := (reservationTable{tx}).get(file); r.Revision != 0 {
		tx.putMessage(tx.reservations, nodeKey(file), &fsmpb.Reservations{Revision: r.Revision + 1})
	}
	n.Target, n.Initiators = target, tx.nobodyKnows()
	tx.putNode(file, n)
}

// dropVolume deletes the volume of a LUN that is removed, or releases it if the LUN is kept.
func (tx *txn) dropVolume(l *fsmpb.Lun, n *fsmpb.Node) {
	if l.Kept {
		formerInitiatorTable{tx}.add(l.File, n)
		tx.assignVolume(l.File, n, "")
		return
	}
	if t := tx.trashRecord(l.File, n); t != nil {
		tx.moveToTrash(l.File, t)
		return
	}
	tx.forgetVolume(l.File, n)
}

// lunOn returns the LUN whose volume a file is, or nil.
func (tx *txn) lunOn(file uint64, n *fsmpb.Node) *fsmpb.Lun {
	if n.Target == "" {
		return nil
	}
	luns := tx.target(n.Target).GetLuns()
	if i := slices.IndexFunc(luns, func(l *fsmpb.Lun) bool { return l.File == file }); i >= 0 {
		return luns[i]
	}
	return nil
}

// checkNoKeptLun fails if a file is the volume of a kept LUN, or a directory contains one.
func (tx *txn) checkNoKeptLun(id uint64, n *fsmpb.Node, path string) error {
	inUse := func(path string, l *fsmpb.Lun, target string) error {
		return fmt.Errorf("%s is %w as LUN %d of target %s; remove the LUN first", path, ErrInUse, l.Number, target)
	}
	if l := tx.lunOn(id, n); l.GetKept() {
		return inUse(path, l, n.Target)
	}
	if !n.Directory {
		return nil
	}
	for _, t := range tx.targetList() {
		for _, l := range t.Luns {
			if l.Kept && strings.HasPrefix(tx.pathOf(l.File), path+"/") {
				return inUse(tx.pathOf(l.File), l, t.Name)
			}
		}
	}
	return nil
}
