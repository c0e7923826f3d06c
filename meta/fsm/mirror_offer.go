package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/google/uuid"

	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/mirrorpb"
)

// The peer controls every field of an offered tree. These checks precede its use.

func checkOfferedPath(file string) error {
	if parts, err := splitPath(file); err != nil || len(parts) == 0 || path.Clean(file) != file || Within(file, removedFolder) {
		return fmt.Errorf("%q is not the path of a volume: %w", shorten(file), ErrInvalid)
	}
	return nil
}

// checkOfferedTree needs nothing of the state but the number of the base's members.
func checkOfferedTree(t *mirrorpb.Tree, baseMembers int) error {
	err, roots := checkTreeSize(t), len(t.Followed)
	for _, followed := range t.Followed {
		err = cmp.Or(err, checkOfferedPath(strings.TrimSuffix(followed, "/")))
	}
	for _, e := range t.Above {
		err = cmp.Or(err, checkOfferedEntry(e))
	}
	paths, continued := map[string]bool{}, map[uint32]bool{}
	for _, e := range t.Entries {
		if e.Named {
			roots++
		}
		repeated := paths[e.Path] || e.From != 0 && continued[e.From]
		if repeated || int(e.From) > baseMembers || !e.Named && !mirrorpb.Follows(t.Followed, e.Path) {
			err = cmp.Or(err, fmt.Errorf("%q is offered twice, or is not a part of the mirror: %w", shorten(e.Path), ErrInvalid))
		}
		paths[e.Path], continued[e.From], e.Local, err = true, true, nil, cmp.Or(err, checkOfferedEntry(e))
	}
	if roots > MaxMirrorVolumes {
		return fmt.Errorf("the offer names %d volumes and directories, and the maximum is %d: %w", roots, MaxMirrorVolumes, ErrInvalid)
	}
	return err
}

func checkOfferedEntry(e *mirrorpb.Entry) error {
	isMember, isLink := e.Kind == mirrorpb.Entry_MEMBER, e.Kind == mirrorpb.Entry_LINK
	hasUUID := !isLink && e.Kind != mirrorpb.Entry_DIRECTORY
	extended := 0
	for name, value := range e.Posix.GetAttributes() {
		extended += len(name) + len(value)
	}
	switch {
	case e.Kind < 0 || e.Kind > mirrorpb.Entry_EMPTY_VOLUME,
		isMember != (e.Size > 0) || e.Size > MaxSize,
		isLink != (e.Link != "") || len(e.Link) > MaxLink,
		len(e.Content) > MaxSmall || len(e.Content) > 0 && e.Kind != mirrorpb.Entry_SMALL_FILE,
		hasUUID && (len(e.Uuid) != len(uuid.Nil) || bytes.Equal(e.Uuid, uuid.Nil[:]) || len(e.Serial) != serialSize),
		!hasUUID && (e.Named || len(e.Labels) > 0 || len(e.Exports)+len(e.SnapshotExports) > 0 || e.Schedule != nil),
		!isMember && e.Lun != nil,
		slices.ContainsFunc(e.Exports, func(x *mirrorpb.Export) bool { return x.Snapshot != "" }),
		slices.ContainsFunc(e.SnapshotExports, func(x *mirrorpb.Export) bool { return x.Snapshot == "" }),
		e.Posix.GetMode()&^permissions != 0 || extended > MaxAttributes,
		retention(convert[fsmpb.Schedule](e.Schedule)) > MaxScheduled:
		return fmt.Errorf("the offer has a malformed entry for %q: %w", shorten(e.Path), ErrInvalid)
	}
	return cmp.Or(checkOfferedPath(e.Path), CheckLabels(e.Labels), checkAttributes(convert[fsmpb.Attributes](e.Attributes)))
}

// checkPlaces confines a tree to the peer's directory, and to where the mirror already is. At the
// site that created the mirror, a named volume can therefore be renamed within its directory.
func (s *mirrorStep) checkPlaces(t *mirrorpb.Tree, base []*mirrorpb.Entry) error {
	directory := peerTable{s.txn}.get(s.m.Peer).GetDirectory()
	allowed := func(file string) bool { return Within(file, directory) || mirrorpb.Follows(s.m.Followed, file) }
	refuse := func(file string) error {
		return refusef("%s is outside %s, to which peer %s is confined here; rename it at the primary site", file, directory, s.m.Peer)
	}
	others := slices.DeleteFunc(s.mirrorList(), func(other *mirrorpb.Mirror) bool { return bytes.Equal(other.Id, s.m.Id) })
	places := slices.Clone(t.Followed)
	for _, followed := range t.Followed {
		if !allowed(path.Clean(followed)) {
			return refuse(followed)
		}
	}
	for _, e := range t.Entries {
		if !e.Named {
			continue
		}
		if places = append(places, e.Path); !allowed(e.Path) && (e.From == 0 || path.Dir(base[e.From-1].Path) != path.Dir(e.Path)) {
			return refuse(e.Path)
		}
	}
	for _, other := range others {
		if i := slices.IndexFunc(places, func(p string) bool { return mirrorpb.Follows(other.Followed, path.Clean(p)) }); i >= 0 {
			return refusef("%s belongs to mirror %s at this site", places[i], other.Name)
		}
	}
	return nil
}
