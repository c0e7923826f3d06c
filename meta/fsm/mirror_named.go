package fsm

import (
	"bytes"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// # Deletion of a named volume
//
// The mirror keeps the UUID, so a volume that returns from the trash or a backup is replicated
// again. The secondary retains its copy, since the user has asked for a second copy of that very
// volume. The copy gets another name and UUID, so that no failover takes it for the original.

func namesVolume(m *mirrorpb.Mirror, uuid []byte) bool {
	return slices.ContainsFunc(m.Volumes, func(named []byte) bool { return bytes.Equal(named, uuid) })
}

func hasUUID(list []*mirrorpb.NamedVolume, uuid []byte) bool {
	return slices.ContainsFunc(list, func(v *mirrorpb.NamedVolume) bool { return bytes.Equal(v.Uuid, uuid) })
}

func namesIn(t *mirrorpb.Tree) (names []*mirrorpb.NamedVolume) {
	for _, e := range t.GetEntries() {
		if e.Named {
			names = append(names, &mirrorpb.NamedVolume{Uuid: e.Uuid, Path: e.Path})
		}
	}
	return names
}

// isAbsent reports whether a list lacks a volume, also under the UUID that it has at the other
// site.
func isAbsent(v *mirrorpb.NamedVolume, list []*mirrorpb.NamedVolume) bool {
	return !hasUUID(list, v.Uuid) && !slices.ContainsFunc(list, func(other *mirrorpb.NamedVolume) bool { return other.Path == v.Path })
}

// noteNames records the paths that the named volumes have in a tree, and keeps those of deleted
// ones.
func (s *mirrorStep) noteNames(t *mirrorpb.Tree) {
	present, before := namesIn(t), namedPaths(s.m.Names)
	s.m.Names = slices.Concat(present, slices.DeleteFunc(s.m.Names, func(earlier *mirrorpb.NamedVolume) bool {
		return hasUUID(present, earlier.Uuid) || !namesVolume(s.m, earlier.Uuid) && !isAbsent(earlier, present)
	}))
	noteVacated(s.txn, s.m, before, namedPaths(s.m.Names))
}

// recallDeletedNamed lets a new primary watch for the deleted named volumes again. A secondary has
// only those of its tree in its list.
func (s *mirrorStep) recallDeletedNamed() {
	present := namesIn(s.tree(s.m, s.m.Base.GetId()))
	for _, v := range s.m.Names {
		if s.m.Trees && !namesVolume(s.m, v.Uuid) && isAbsent(v, present) {
			s.m.Volumes = append(s.m.Volumes, v.Uuid)
		}
	}
}

// isDeletedNamed reports whether an entry of the previous tree, or nil, is a named volume with data
// that the next tree lacks.
func (a *arrangement) isDeletedNamed(previous *mirrorpb.Entry) bool {
	return previous.GetNamed() && previous.Kind == mirrorpb.Entry_MEMBER &&
		!slices.ContainsFunc(a.next.Entries, func(e *mirrorpb.Entry) bool { return bytes.Equal(e.Uuid, previous.Uuid) })
}

// retain makes a named volume one of this site's own. The node in e still has its LUN.
func (a *arrangement) retain(e TreeEntry, previous *mirrorpb.Entry) error {
	n := a.node(e.ID)
	suffix := ".deleted-" + time.Unix(a.now, 0).UTC().Format("20060102-150405")
	name := strings.ToValidUTF8(n.Name[:min(len(n.Name), MaxName-len(suffix))], "") + suffix
	file := path.Join(path.Dir(e.Path), name)
	if _, _, err := a.find(file); err == nil {
		return inTheWay(file)
	}
	uuid := a.m.SnapshotID(slices.Concat(previous.Local.GetSnapshot(), nodeKey(e.ID), []byte("retained")), 0)
	// Labels and schedules would make it a part of production.
	n.Creation, n.Labels, n.Schedule = &fsmpb.Creation{Uuid: uuid, Serial: uuid}, nil, nil
	a.move(e.ID, n, n.Parent, name)
	a.m.Retained = slices.DeleteFunc(a.m.Retained, func(v *mirrorpb.NamedVolume) bool { return a.byUUID(v.Uuid) == nil })
	a.m.Retained = append(a.m.Retained[max(0, len(a.m.Retained)+1-MaxMirrorVolumes):], &mirrorpb.NamedVolume{Uuid: uuid, Path: e.Path})
	if isRestrictedEntry(previous) || e.Node.Target != "" || len(a.restrictions(e.Path)) > 0 {
		return a.guard(file)
	}
	return nil
}

// deletedNamed returns the named volumes that no longer exist.
func (tx *txn) deletedNamed(m *mirrorpb.Mirror) []*mirrorpb.NamedVolume {
	return slices.DeleteFunc(slices.Clone(m.Names), func(v *mirrorpb.NamedVolume) bool {
		f := tx.byUUID(v.Uuid)
		return !namesVolume(m, v.Uuid) || f != nil && !f.Node.Removed
	})
}

// MirrorNotices describes what an administrator should know about a mirror's deleted volumes, and
// about the exports that need a command after a failover.
func (v *View) MirrorNotices(m *mirrorpb.Mirror) (notices []string) {
	for _, deleted := range v.deletedNamed(m) {
		if slices.ContainsFunc(m.Retained, func(r *mirrorpb.NamedVolume) bool { return r.Path == deleted.Path }) {
			continue // this site has the copy
		}
		notices = append(notices, fmt.Sprintf("%s was deleted and is no longer replicated. %s keeps its last replicated state, if any, as %s.deleted-DATE-TIME",
			deleted.Path, m.Peer, path.Base(deleted.Path)))
	}
	for _, file := range v.UnmirroredSuccessors(m) {
		kind := "volume"
		if _, n, _ := v.find(file); n.GetDirectory() {
			kind = "directory"
		}
		notices = append(notices, fmt.Sprintf("the new %s %s is not mirrored; create a mirror for it", kind, file))
	}
	for _, retained := range m.Retained {
		if f := v.byUUID(retained.Uuid); f != nil {
			notices = append(notices, fmt.Sprintf("%s was deleted at %s. Its last replicated state is kept as %s; delete that when you no longer need it",
				retained.Path, m.Peer, f.Path))
		}
	}
	if m.OlderPeer && m.Role == mirrorpb.Role_PRIMARY {
		notices = append(notices, m.Peer+" has all data, but is too old for host groups, new WWIDs and the attribute write-cache; upgrade it")
	}
	return append(notices, v.exportNotices(m)...)
}
