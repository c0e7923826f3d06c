package fsm

import (
	"path"
	"slices"

	"pstorage/meta/mirrorpb"
)

// # Successors
//
// A mirror stays with a volume or directory through a rename. Users and guests stay with the name,
// so they take whatever gets it next for protected, such as a volume restored from a backup. The
// mirror therefore remembers its former paths.

// maxVacated limits Mirror.vacated. Part of the format.
const maxVacated = 4 * MaxMirrorVolumes

func namedPaths(names []*mirrorpb.NamedVolume) (paths []string) {
	for _, v := range names {
		paths = append(paths, v.Path)
	}
	return paths
}

// noteVacated records the paths that a mirror has given up in a change.
func noteVacated(tx *txn, m *mirrorpb.Mirror, before, after []string) {
	if tx.level() < identityLevel {
		return
	}
	for _, file := range before {
		if clean := path.Clean(file); !slices.Contains(after, file) && !slices.Contains(m.Vacated, clean) {
			m.Vacated = append(m.Vacated, clean)
		}
	}
	m.Vacated = m.Vacated[max(0, len(m.Vacated)-maxVacated):]
}

// UnmirroredSuccessors returns the former paths of a mirror's volumes and directories that now
// belong to something that no mirror has.
func (v *View) UnmirroredSuccessors(m *mirrorpb.Mirror) []string {
	paths := slices.Concat(namedPaths(m.Names), m.Vacated)
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(file string) bool {
		id, n, err := v.find(file)
		covers := func(m *mirrorpb.Mirror) bool {
			return mirrorpb.Follows(m.Followed, file) || !n.Directory && namesVolume(m, v.uuidOf(id, n))
		}
		return err != nil || covers(m) || slices.ContainsFunc(v.mirrorList(), covers)
	})
}

func (s *mirrorStep) acceptUnmirrored() {
	accepted := (&View{s.txn}).UnmirroredSuccessors(s.m)
	s.m.Vacated = slices.DeleteFunc(s.m.Vacated, func(file string) bool { return slices.Contains(accepted, file) })
	s.m.Names = slices.DeleteFunc(s.m.Names, func(v *mirrorpb.NamedVolume) bool { return slices.Contains(accepted, v.Path) })
}
