package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// # What belongs to a mirror
//
// A mirror names volumes by their UUIDs, and follows directories and files by their paths. With
// trees, a node has Node.mirror only while the mirror is closed, so at the primary nothing
// restricts it, and elsewhere the mark shows what the peer may change. Without trees, a volume
// always has it.

// follow records the directories and files among the arguments of a new mirror, and returns the
// volumes that remain.
func (s *mirrorStep) follow(files []*File) (named []*File) {
	var paths []string
	for _, f := range files {
		paths = append(paths, f.Path)
	}
	paths = Outermost(paths)
	for _, f := range files {
		switch {
		case !slices.Contains(paths, f.Path):
		case f.Node.Directory:
			s.m.Followed = append(s.m.Followed, f.Path+"/")
		case IsFile(f.Node):
			s.m.Followed = append(s.m.Followed, f.Path)
		default:
			named = append(named, f)
		}
	}
	return named
}

// followFiles follows the files among the named volumes by path, so that they can be replaced.
// At the primary, it lifts the restrictions of a mirror without trees.
func (s *mirrorStep) followFiles(files []*File) {
	s.m.Volumes = nil
	for _, f := range files {
		if IsFile(f.Node) {
			s.m.Followed = append(s.m.Followed, f.Path)
		} else {
			s.m.Volumes = append(s.m.Volumes, f.UUID)
		}
		if !closes(s.m) {
			f.Node.Mirror = nil
			s.putNode(f.ID, f.Node)
		}
	}
}

// follower returns another mirror that follows a path, or nil.
func (s *mirrorStep) follower(file string) *mirrorpb.Mirror {
	for _, other := range s.mirrorList() {
		if !bytes.Equal(other.Id, s.m.Id) && mirrorpb.Follows(other.Followed, file) {
			return other
		}
	}
	return nil
}

func (s *mirrorStep) checkUnfollowed(f *File) error {
	if other := cmp.Or(s.follower(f.Path).GetName(), s.namedByOthers(s.m)[string(f.UUID)]); other != "" {
		return refusef("%s already belongs to mirror %s", f.Path, other)
	}
	return nil
}

// namedByOthers returns the names of the other mirrors, by the UUIDs of the volumes that they name.
func (tx *txn) namedByOthers(m *mirrorpb.Mirror) map[string]string {
	names := map[string]string{}
	for _, other := range tx.mirrorList() {
		for _, id := range other.Volumes {
			if !bytes.Equal(other.Id, m.Id) {
				names[string(id)] = other.Name
			}
		}
	}
	return names
}

// checkFollowable fails for a directory that contains a part of another mirror.
func (s *mirrorStep) checkFollowable(f *File) (err error) {
	if f.ID == Root || Within(f.Path, removedFolder) {
		return fmt.Errorf("%s cannot be mirrored as a whole; name the directories and volumes in it: %w", f.Path, ErrInvalid)
	}
	for _, other := range s.mirrorList() {
		if i := slices.IndexFunc(other.Followed, func(p string) bool { return Within(p, f.Path) }); i >= 0 {
			return refusef("%s already belongs to mirror %s", other.Followed[i], other.Name)
		}
	}
	named := s.namedByOthers(s.m)
	s.walkTree(TreeEntry{ID: f.ID, Path: f.Path, Node: f.Node}, func(e TreeEntry) bool {
		if other := cmp.Or(s.mirror(e.Node.Mirror).GetName(), named[string(s.uuidOf(e.ID, e.Node))]); other != "" {
			err = refusef("%s already belongs to mirror %s", e.Path, other)
		}
		return err == nil
	})
	return err
}

// moveFollowed has mirrors follow the directories that a rename has moved.
func (tx *txn) moveFollowed(r *renaming) {
	for _, m := range tx.mirrorList() {
		before := slices.Clone(m.Followed)
		for i, followed := range before {
			m.Followed[i], _ = r.moved(followed)
		}
		if !slices.Equal(before, m.Followed) {
			m.Revision++
			noteVacated(tx, m, before, m.Followed)
			tx.putMessage(tx.mirrors, mirrorKey(m.Id), m)
		}
	}
}

// MirrorRoots returns the paths that a point of a mirror with trees consists of.
func (v *View) MirrorRoots(m *mirrorpb.Mirror) []string { return v.mirrorRoots(m) }

func (tx *txn) mirrorRoots(m *mirrorpb.Mirror) (roots []string) {
	for _, followed := range m.Followed {
		roots = append(roots, path.Clean(followed))
	}
	for _, id := range m.Volumes {
		if f := tx.byUUID(id); f != nil {
			roots = append(roots, f.Path)
		}
	}
	return Outermost(roots)
}

// mirrorEntries returns all that is at or below the roots of a mirror.
func (tx *txn) mirrorEntries(m *mirrorpb.Mirror) (all []TreeEntry) {
	for _, root := range tx.mirrorRoots(m) {
		if id, n, err := tx.find(root); err == nil {
			tx.walkTree(TreeEntry{ID: id, Path: root, Node: n, Root: true}, func(e TreeEntry) bool {
				all = append(all, e)
				return true
			})
		}
	}
	return all
}

func (tx *txn) mirrorFiles(m *mirrorpb.Mirror) (files []*File, _ error) {
	if !m.Trees {
		return tx.mirrorVolumes(m)
	}
	listed := map[uint64]bool{}
	for _, e := range tx.tree(m, m.Incoming.GetPoint().GetId()).Members() {
		n := tx.node(e.Local.File)
		if n == nil {
			return nil, fmt.Errorf("mirror %s lacks the file for %s: %w", m.Name, e.Path, ErrCorrupt)
		}
		f := tx.file(e.Local.File, n)
		f.Path, listed[f.ID] = e.Path, true
		files = append(files, f)
	}
	for _, e := range tx.mirrorEntries(m) {
		n := e.Node
		hasLease := !n.Directory && n.Link == "" && (n.Small == 0 || n.Holder != nil)
		if hasLease && !listed[e.ID] && (bytes.Equal(n.Mirror, m.Id) || !closes(m)) {
			files = append(files, tx.file(e.ID, n))
		}
	}
	return files, nil
}

func (s *mirrorStep) owns(n *fsmpb.Node) bool { return bytes.Equal(n.GetMirror(), s.m.Id) }

// markEntries closes the nodes of a mirror with trees with its ID, or opens them with nil.
func (s *mirrorStep) markEntries(id []byte) {
	if !s.m.Trees {
		return
	}
	for _, e := range s.mirrorEntries(s.m) {
		if n := s.node(e.ID); len(n.Mirror) == 0 || s.owns(n) {
			n.Mirror = id
			s.putNode(e.ID, n)
		}
	}
}

// checkFollowedExist keeps the loss of a followed directory from emptying the secondary.
func (tx *txn) checkFollowedExist(m *mirrorpb.Mirror) error {
	for _, followed := range m.Followed {
		_, n, _ := tx.find(path.Clean(followed))
		switch isDirectory := strings.HasSuffix(followed, "/"); {
		case isDirectory && !n.GetDirectory():
			return refusef("directory %s of mirror %s no longer exists; create it again, or remove the mirror", path.Clean(followed), m.Name)
		case !isDirectory && n.GetDirectory():
			return refusef("file %s of mirror %s has become a directory; rename it, or remove the mirror", followed, m.Name)
		}
	}
	return nil
}
