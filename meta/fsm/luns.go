package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"pstorage/internal/nqn"
	"pstorage/meta/fsm/fsmpb"
)

// Limits of LUNs.
const (
	maxLuns      = 255
	maxLunNumber = 1<<14 - 1
	sector       = 512
	block        = 4096
)

// addLun makes a LUN, its volume, and the directories that are missing on the volume's path; or, if
// that fails, nothing.
func (tx *txn) addLun(c *fsmpb.AddLun) (*fsmpb.Target, error) {
	t, err := tx.targetAt(c.Name, c.Revision)
	if err != nil {
		return nil, err
	}
	l := &fsmpb.Lun{Number: c.Number, BlockSize: cmp.Or(c.BlockSize, sector), ReadOnly: c.ReadOnly}
	if l.Mask, err = (hostGroupTable{tx}).checkedMask(c.Mask); err != nil {
		return nil, fmt.Errorf("target %s: LUN %d: %w", t.Name, c.Number, err)
	}
	if c.Volume != nil {
		return tx.addKeptLun(t, l, c.Volume, c.Replaces)
	}
	size, err := tx.newLunSize(c)
	if err == nil {
		err = checkLun(t, l, size)
	}
	if err != nil {
		return nil, fmt.Errorf("target %s: %w", t.Name, err)
	}
	if err := tx.checkDisk(t, c); err != nil {
		return nil, fmt.Errorf("target %s: LUN %d: %w", t.Name, c.Number, err)
	}
	f, err := tx.createVolume(t.Name, c, size)
	if err != nil {
		return nil, err
	}
	l.File = f.ID
	f.Node.Target, f.Node.Disk = t.Name, c.Disk
	tx.putNode(f.ID, f.Node)
	return tx.insertLun(t, l), nil
}

func (tx *txn) insertLun(t *fsmpb.Target, l *fsmpb.Lun) *fsmpb.Target {
	t.Luns = append(t.Luns, l)
	slices.SortFunc(t.Luns, func(a, b *fsmpb.Lun) int { return cmp.Compare(a.Number, b.Number) })
	return tx.putTarget(t)
}

// newLunSize returns the requested size, or that of the snapshot that the LUN is to be a clone of.
func (tx *txn) newLunSize(c *fsmpb.AddLun) (uint64, error) {
	if len(c.Snapshot) == 0 {
		return c.Size, nil
	}
	if c.Size != 0 {
		return 0, fmt.Errorf("LUN %d: a cloned LUN starts with the size of its snapshot: %w", c.Number, ErrInvalid)
	}
	s, _, err := tx.cloneable(c.Snapshot, c.Attributes)
	if err != nil {
		return 0, fmt.Errorf("LUN %d: %w", c.Number, err)
	}
	return s.Size, nil
}

// checkDisk checks that there is a file for the disk that a LUN is to show. What the file says is
// the front ends' to judge, and may change.
func (tx *txn) checkDisk(t *fsmpb.Target, c *fsmpb.AddLun) error {
	if c.Disk == "" {
		return nil
	}
	path, _, _ := strings.Cut(c.Disk, "@")
	switch _, n, err := tx.find(path); {
	case err != nil:
		return err
	case n.Directory || n.Link != "" || len(c.Snapshot) > 0 || len(c.Disk) > MaxLink:
		return fmt.Errorf("%s cannot be served as a LUN: %w", shorten(c.Disk), ErrInvalid)
	}
	return resourceTable{tx}.claimVolume(c.Disk, ResourceOf(t), "use a snapshot of the disk")
}

func checkLun(t *fsmpb.Target, l *fsmpb.Lun, size uint64) error {
	switch {
	case nqn.Is(t.Name) && (l.Number == 0 || l.Number > maxLunNumber):
		return fmt.Errorf("namespace %d: the number must be between 1 and %d: %w", l.Number, maxLunNumber, ErrInvalid)
	case l.Number > maxLunNumber:
		return fmt.Errorf("LUN %d: the number must be between 0 and %d: %w", l.Number, maxLunNumber, ErrInvalid)
	case lunOf(t, l.Number) != nil:
		return fmt.Errorf("LUN %d: %w", l.Number, ErrExists)
	case len(t.Luns) >= maxLuns:
		return fmt.Errorf("the maximum of %d LUNs has been reached: %w", maxLuns, ErrInvalid)
	case l.BlockSize != sector && l.BlockSize != block:
		return fmt.Errorf("LUN %d: block size %d: must be %d or %d: %w", l.Number, l.BlockSize, sector, block, ErrInvalid)
	}
	return checkLunSize(l, size)
}

func checkLunSize(l *fsmpb.Lun, size uint64) error {
	if size == 0 || size > MaxSize || size%uint64(l.BlockSize) != 0 {
		return fmt.Errorf("LUN %d: size %d: must be a multiple of %d bytes and at most %d bytes: %w", l.Number, size, l.BlockSize, uint64(MaxSize), ErrInvalid)
	}
	return nil
}

// createVolume checks the whole path before it changes anything.
func (tx *txn) createVolume(target string, c *fsmpb.AddLun, size uint64) (*File, error) {
	in := &fsmpb.CreateNode{Path: volumePath(target, c.Number), Size: size, Attributes: c.Attributes, Created: c.Created}
	if err := checkCreation(in); err != nil {
		return nil, err
	}
	if _, _, err := tx.find(in.Path); err == nil {
		return nil, fmt.Errorf("%s is not a LUN of target %s: %w", in.Path, target, ErrExists)
	}
	var missing []string
	folder := uint64(Root)
	for _, path := range []string{lunFolder, targetFolder(target)} {
		switch id, n, err := tx.find(path); {
		case err != nil:
			missing = append(missing, path)
		case !n.Directory:
			return nil, fmt.Errorf("%s is not a directory: %w", path, ErrExists)
		default:
			folder = id
		}
	}
	if err := tx.roomBelow(folder, 0, in.Size); err != nil {
		return nil, fmt.Errorf("target %s: LUN %d: %w", target, c.Number, err)
	}
	for _, path := range missing {
		if _, err := tx.create(&fsmpb.CreateNode{Path: path, Directory: true, Created: c.Created}); err != nil {
			return nil, err
		}
	}
	if len(c.Snapshot) > 0 {
		return tx.clone(&fsmpb.CloneNode{Snapshot: c.Snapshot, Path: in.Path, Attributes: c.Attributes, Created: c.Created})
	}
	return tx.create(in)
}

// lunOf returns a target's LUN, nil if there is none.
func lunOf(t *fsmpb.Target, number uint32) *fsmpb.Lun {
	for _, l := range t.Luns {
		if l.Number == number {
			return l
		}
	}
	return nil
}

// lunAt returns a target and one of its LUNs.
func (tx *txn) lunAt(name string, revision uint64, number uint32) (*fsmpb.Target, *fsmpb.Lun, error) {
	t, err := tx.targetAt(name, revision)
	if err != nil {
		return nil, nil, err
	}
	l := lunOf(t, number)
	if l == nil {
		return nil, nil, fmt.Errorf("target %s: LUN %d: %w", t.Name, number, ErrUnknownLUN)
	}
	return t, l, nil
}

// lunVolume returns the node of a LUN's volume. It fails if the volume has changed since the leader
// decided that it may be deleted, or if a snapshot that is not deleted with it needs the volume.
func (tx *txn) lunVolume(t *fsmpb.Target, l *fsmpb.Lun, seen *fsmpb.VolumeEpoch, going ...uint64) (*fsmpb.Node, error) {
	n, err := tx.fileNode(l.File)
	switch {
	case err != nil:
		tx.fail(fmt.Errorf("target %s: LUN %d: %w: %w", t.Name, l.Number, err, ErrCorrupt))
		return nil, err
	case l.Kept:
		return n, nil
	case seen.GetFile() != l.File || seen.GetEpoch() != n.Epoch:
		return nil, fmt.Errorf("target %s: LUN %d was opened concurrently: %w", t.Name, l.Number, ErrConflict)
	}
	if err = tx.unprotected(l.File); err == nil {
		err = tx.uncloned(l.File, going...)
	}
	if err != nil {
		return nil, fmt.Errorf("target %s: LUN %d: %w", t.Name, l.Number, err)
	}
	return n, nil
}

// removeLun deletes a LUN and, unless it is kept, its volume (R12).
func (tx *txn) removeLun(c *fsmpb.RemoveLun) (*fsmpb.Target, error) {
	t, l, err := tx.lunAt(c.Name, c.Revision, c.Number)
	if err != nil {
		return nil, err
	}
	n, err := tx.lunVolume(t, l, c.Volume)
	if err != nil {
		return nil, err
	}
	tx.dropVolume(l, n)
	t.Luns = slices.DeleteFunc(t.Luns, func(o *fsmpb.Lun) bool { return o.Number == c.Number })
	return tx.putTarget(t), nil
}

func (tx *txn) growLun(c *fsmpb.GrowLun) (*fsmpb.Target, error) {
	t, l, err := tx.lunAt(c.Name, c.Revision, c.Number)
	if err != nil {
		return nil, err
	}
	n, err := tx.fileNode(l.File)
	if err != nil {
		return nil, err
	}
	if err := checkLunSize(l, c.Size); err != nil {
		return nil, fmt.Errorf("target %s: %w", t.Name, err)
	}
	if n.Disk != "" {
		return nil, fmt.Errorf("target %s: LUN %d takes its size from the disk %s: %w", t.Name, c.Number, n.Disk, ErrInvalid)
	}
	if c.Size < n.Size {
		return nil, fmt.Errorf("target %s: LUN %d has %d bytes and cannot shrink to %d bytes: %w", t.Name, c.Number, n.Size, c.Size, ErrInvalid)
	}
	if n.Incoming != nil {
		return nil, fmt.Errorf("target %s: LUN %d: %w", t.Name, c.Number, ErrImporting)
	}
	if err := tx.checkMirrorResize(l.File, n, c.Size); err != nil {
		return nil, err
	}
	if err := tx.charge(n.Parent, n.Size, c.Size); err != nil {
		return nil, fmt.Errorf("target %s: LUN %d: %w", t.Name, c.Number, err)
	}
	n.Size = c.Size
	tx.putNode(l.File, n)
	return tx.putTarget(t), nil
}
