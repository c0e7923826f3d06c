package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
)

const (
	// MaxParents is the longest chain of snapshots that a read may have to follow: the clone's parent,
	// the parent of that one's file, and so on.
	MaxParents = 32
	// maxNamed is how many clones an error names.
	maxNamed = 10
)

func childKey(snapshot []byte, file uint64) []byte {
	return append(slices.Clone(snapshot), nodeKey(file)...)
}

// putChild stores a file that has a parent, with its entry in the index.
func (tx *txn) putChild(id uint64, n *fsmpb.Node) {
	tx.putNode(id, n)
	tx.put(tx.children, childKey(n.ParentSnapshot, id), mark(n.Flattening))
}

// mark returns the value of an index entry.
func mark(is bool) []byte {
	if is {
		return []byte{1}
	}
	return []byte{}
}

// parent returns the snapshot that a clone reads from, nil if the file is no clone.
func (tx *txn) parent(n *fsmpb.Node) *fsmpb.Snapshot {
	if len(n.ParentSnapshot) == 0 {
		return nil
	}
	s := tx.snapshot(n.ParentSnapshot)
	if s == nil {
		tx.fail(fmt.Errorf("parent snapshot %s is missing: %w", snapshotName(n.ParentSnapshot), ErrCorrupt))
	}
	return s
}

// childrenOf returns the clones of a snapshot, other states of its own volume included.
func (tx *txn) childrenOf(snapshot []byte) (files []uint64) {
	for _, key := range keysWith(tx.children, snapshot) {
		files = append(files, number(key[SnapshotIDSize:]))
	}
	return files
}

// needed tells whether a snapshot's layer has to stay: users see the snapshot, or it has children.
func (tx *txn) needed(s *fsmpb.Snapshot) bool {
	if !s.Deleting {
		return true
	}
	k, _ := tx.children.Cursor().Seek(s.Id)
	return bytes.HasPrefix(k, s.Id)
}

// depth is the length of a file's chain of parents.
func (tx *txn) depth(file uint64) int {
	for depth := 0; ; depth++ {
		n := tx.node(file)
		if n == nil || depth > MaxParents {
			tx.fail(fmt.Errorf("file %d: %d parents: %w", file, depth, ErrCorrupt))
			return depth
		}
		s := tx.parent(n)
		if s == nil {
			return depth
		}
		file = s.File
	}
}

// cloned fails if a snapshot has clones that would lose their parent. States of the same volume,
// and volumes that are deleted with it, do not count.
func (tx *txn) cloned(s *fsmpb.Snapshot, going ...uint64) error {
	clones := tx.clonesOf(s, going...)
	if len(clones) == 0 {
		return nil
	}
	for i, path := range clones {
		clones[i] = tx.userOf(path)
	}
	text := strings.Join(clones[:min(len(clones), maxNamed)], ", ")
	if more := len(clones) - maxNamed; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	if s.Implicit || s.Deleting { // users do not see that snapshot
		return fmt.Errorf("%w: %s", ErrCloned, text)
	}
	return fmt.Errorf("snapshot %s: %w: %s", SnapshotLabel(s), ErrCloned, text)
}

// userOf returns a volume's name for users: that of a LUN is its number and target.
func (tx *txn) userOf(path string) string {
	if _, n, err := tx.find(path); err == nil && n.Target != "" {
		return fmt.Sprintf("LUN %s of target %s", n.Name, n.Target)
	}
	return path
}

// clonesOf returns the paths of the children of a snapshot, or of its copy, that belong to other
// volumes, except those in but and those in the trash.
func (tx *txn) clonesOf(s *fsmpb.Snapshot, but ...uint64) (paths []string) {
	for _, f := range tx.cloneFiles(s) {
		if v := tx.volumeOf(f); !slices.Contains(but, v) && !tx.isOnlyInTrash(v) {
			paths = append(paths, tx.pathOf(f))
		}
	}
	slices.Sort(paths)
	return slices.Compact(paths)
}

// cloneFiles returns the children of a snapshot, or of its copy, that belong to other volumes.
func (tx *txn) cloneFiles(s *fsmpb.Snapshot) []uint64 {
	own := tx.volumeOf(s.File)
	children := tx.childrenOf(s.Id)
	if len(s.Copy) > 0 {
		children = append(children, tx.childrenOf(s.Copy)...)
	}
	return slices.DeleteFunc(children, func(f uint64) bool { return tx.volumeOf(f) == own })
}

// uncloned fails if clones keep a volume from being deleted, unless they belong to the volumes in
// going, which are deleted too.
func (tx *txn) uncloned(volume uint64, going ...uint64) error {
	for _, s := range tx.volumeSnapshots(volume) {
		if err := tx.cloned(s, going...); err != nil && !tx.outlivesVolume(tx.node(volume), s) {
			return err
		}
	}
	return nil
}

// cloneable returns the parent for a clone with these attributes, and the parent's file, if the
// clone is possible.
func (tx *txn) cloneable(id []byte, own *fsmpb.Attributes) (*fsmpb.Snapshot, *fsmpb.Node, error) {
	s, err := tx.cloneSource(id)
	if err != nil {
		return nil, nil, err
	}
	s = tx.standIn(s)
	of, err := tx.fileNode(s.File)
	switch size := own.GetChunkSize(); {
	case err != nil:
		return nil, nil, err
	case size != 0 && size != of.ChunkSize:
		return nil, nil, fmt.Errorf("a clone must have the chunk size of its parent: %w", ErrInvalid)
	case tx.depth(s.File) >= MaxParents:
		return nil, nil, fmt.Errorf("cannot clone %s: %w", tx.pathOf(s.File), ErrTooDeep)
	}
	return s, of, nil
}

// clone makes a clone of a snapshot. The clone has its parent's chunk size, so that each of its
// chunks has a single one in the parent.
func (tx *txn) clone(c *fsmpb.CloneNode) (*File, error) {
	if f, err := tx.created(c.Creation); f != nil || err != nil {
		return f, err
	}
	s, of, err := tx.cloneable(c.Snapshot, c.Attributes)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", c.Path, err)
	}
	create, err := cloneCreation(c, s.Size)
	if err != nil {
		return nil, err
	}
	f, err := tx.create(create)
	if err != nil {
		return nil, err
	}
	f.Node.ChunkSize, f.Node.ParentSnapshot = of.ChunkSize, s.Id
	delete(tx.policies, f.ID)
	tx.putChild(f.ID, f.Node)
	LostChunks{tx}.expose(f.ID)
	return tx.file(f.ID, f.Node), nil
}
