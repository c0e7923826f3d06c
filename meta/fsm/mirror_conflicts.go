package fsm

import (
	"fmt"
	"path"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// checkOtherMirrors refuses an offered tree that needs a name or UUID of another closed mirror. Its
// commit would fail, and only the primary site has a remedy. That takes a new point, but the sender
// cannot abandon one whose commit it has requested (R21abandon).
func (s *mirrorStep) checkOtherMirrors(t *mirrorpb.Tree) error {
	if s.level() < identityLevel {
		return nil
	}
	const advice = "at the secondary site, in another mirror; if that mirror fails too, undo the rename at the primary site and run mirror sync"
	isForeign := func(n *fsmpb.Node) bool { return len(n.Mirror) > 0 && !s.owns(n) }
	checked := map[string]bool{"/": true}
	for _, e := range t.Entries {
		for file := e.Path; !checked[file]; file = path.Dir(file) {
			checked[file] = true
			if _, n, err := s.find(file); err == nil && isForeign(n) {
				return fmt.Errorf("%s %w %s", file, ErrExists, advice)
			}
		}
		if e.Kind != mirrorpb.Entry_MEMBER || e.From > 0 || e.IsFile || len(e.Uuid) == 0 {
			continue
		}
		if other := s.byUUID(e.Uuid); other != nil && isForeign(other.Node) {
			return fmt.Errorf("the UUID of %s %w %s", e.Path, ErrExists, advice)
		}
	}
	return nil
}
