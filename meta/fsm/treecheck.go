package fsm

import (
	"errors"
	"fmt"

	"pstorage/meta/fsm/fsmpb"
)

// checkTree looks for contradictions between files, their names, their parents and their retired
// states.
func (v *View) checkTree() error {
	names, children, retired := map[string][]byte{}, map[string][]byte{}, map[string][]byte{}
	var err error
	v.Files(func(id uint64, n *fsmpb.Node) bool {
		switch {
		case n.Deleted != 0:
			err = v.checkTombstone(id, n)
		case n.ReplacedBy != 0:
			retired[string(retiredKey(n.ReplacedBy, id))] = mark(n.Emptying)
			err = v.checkRetired(id, n)
		case n.Trash != nil:
			err = errors.Join(v.checkTrashed(id, n), v.checkVolume(id))
		case id != Root:
			names[string(nameKeyOf(n.Parent, n.Name))] = nodeKey(id)
			err = v.checkVolume(id)
		}
		if len(n.ParentSnapshot) > 0 {
			children[string(childKey(n.ParentSnapshot, id))] = mark(n.Flattening)
			err = errors.Join(err, v.checkParent(id, n))
		}
		if n.Trash != nil && n.ReplacedBy != 0 || n.Unlinked != nil && !n.Removed {
			err = fmt.Errorf("file %d has a stale record of the trash: %v: %w", id, n, ErrCorrupt)
		}
		if n.Flattening && (len(n.Layers) != 1 || len(n.ParentSnapshot) == 0) || (n.Emptying || n.Copying) && n.ReplacedBy == 0 {
			err = fmt.Errorf("file %d: flattening %v, emptying %v, layers %v, parent %x: %w", id, n.Flattening, n.Emptying, n.Layers, n.ParentSnapshot, ErrCorrupt)
		}
		return err == nil
	})
	if err != nil {
		return err
	}
	return errors.Join(compareBucket("names", v.names, names), compareBucket("children", v.children, children),
		compareBucket("retired states", v.retired, retired))
}

func (v *View) checkParent(id uint64, n *fsmpb.Node) error {
	s := v.parent(n)
	if s == nil {
		return v.err
	}
	file := v.node(s.File)
	switch {
	case file == nil || file.ChunkSize != n.ChunkSize || n.Directory:
		return fmt.Errorf("file %d (chunk size %d) has an invalid parent, file %d (%v): %w", id, n.ChunkSize, s.File, file, ErrCorrupt)
	case v.depth(id) > MaxParents:
		return fmt.Errorf("file %d has more than %d parents: %w", id, MaxParents, ErrCorrupt)
	case s.Deleting && !v.KnowsDeferral() && v.volumeOf(id) != v.volumeOf(s.File):
		return fmt.Errorf("file %d is a clone of snapshot %s, which is being deleted: %w", id, snapshotName(s.Id), ErrCorrupt)
	}
	return nil
}

// checkRetired: a retired state has no holder, and is kept for a snapshot that is needed.
func (v *View) checkRetired(id uint64, n *fsmpb.Node) error {
	named := v.node(n.ReplacedBy)
	if named == nil || named.ReplacedBy != 0 && named.Deleted == 0 || named.Directory || n.Directory || n.ReplacedBy <= id && !n.Copying && v.copyIn(id) == nil ||
		named.Parent != n.Parent || named.Name != n.Name || named.ChunkSize != n.ChunkSize {
		return fmt.Errorf("file %d, %v, is a retired state of %v: %w", id, n, named, ErrCorrupt)
	}
	if n.Copying {
		return v.checkCopying(id, n)
	}
	if n.Holder != nil || !n.Clean || n.Target != "" || n.Flattening || n.Identity != 0 || n.Incoming != nil || (reservationTable{v.txn}).get(id).Revision != 0 {
		return fmt.Errorf("retired state %d is in use: %v: %w", id, n, ErrCorrupt)
	}
	if v.keeps(id, n) {
		return nil
	}
	return fmt.Errorf("retired state %d is unreferenced: %w", id, ErrCorrupt)
}

// checkVolume: no two snapshots of a volume have one name.
func (v *View) checkVolume(id uint64) error {
	names := map[string]bool{"": true}
	for _, s := range seen(v.volumeSnapshots(id)) {
		if s.Name != "" && names[s.Name] {
			return fmt.Errorf("file %d has two snapshots named %s: %w", id, s.Name, ErrCorrupt)
		}
		names[s.Name] = true
	}
	return nil
}
