package mirrorpb

import (
	"bytes"
	"maps"
	"path"
	"strings"

	"google.golang.org/protobuf/proto"
)

// Members returns the entries that have snapshots.
func (t *Tree) Members() (members []*Entry) {
	for _, e := range t.GetEntries() {
		if e.Kind == Entry_MEMBER {
			members = append(members, e)
		}
	}
	return members
}

// Link sets From and Unchanged of the members, by comparing them with an earlier tree of this site.
func (t *Tree) Link(earlier *Tree) {
	before, position := earlier.Members(), map[string]int{}
	for i, e := range before {
		position[string(e.Uuid)] = i
	}
	for _, e := range t.Members() {
		e.From, e.Unchanged = 0, false
		if i, found := position[string(e.Uuid)]; found {
			a, b := before[i].Local, e.Local
			unopened := a.IdleEpoch == b.IdleEpoch && a.IdleEpoch != 0 && a.File == b.File
			e.From, e.Unchanged = uint32(i+1), unopened && a.Generation == b.Generation && before[i].Size == e.Size
		}
	}
}

// SameEntries reports whether a tree that is linked to an earlier one has the same contents
// under the same names. It ignores the data in chunks, times, and settings such as attributes.
func (t *Tree) SameEntries(earlier *Tree) bool {
	before, members := map[string]*Entry{}, earlier.Members()
	for _, e := range earlier.GetEntries() {
		before[e.Path] = e
	}
	for _, e := range t.GetEntries() {
		old := before[e.Path]
		if old == nil || !e.sameContents(old) || !e.Posix.samePermissions(old.Posix) {
			return false
		}
		if e.Kind == Entry_MEMBER && (e.From == 0 || members[e.From-1] != old) {
			return false
		}
	}
	return len(t.GetEntries()) == len(before)
}

func (e *Entry) sameContents(other *Entry) bool {
	return e.Kind == other.Kind && e.Size == other.Size && e.Link == other.Link && bytes.Equal(e.Content, other.Content)
}

func (p *Posix) samePermissions(other *Posix) bool {
	sameOwner := p.GetUid() == other.GetUid() && p.GetGid() == other.GetGid()
	return sameOwner && p.GetMode() == other.GetMode() && maps.EqualFunc(p.GetAttributes(), other.GetAttributes(), bytes.Equal)
}

// MapPaths replaces every path. The function gets paths without a final slash.
func (t *Tree) MapPaths(to func(string) string) {
	for i, followed := range t.Followed {
		if t.Followed[i] = to(strings.TrimSuffix(followed, "/")); strings.HasSuffix(followed, "/") {
			t.Followed[i] += "/"
		}
	}
	for _, e := range t.Above {
		e.Path = to(e.Path)
	}
	for _, e := range t.Entries {
		if e.Path = to(e.Path); e.Lun.GetDisk() != "" {
			e.Lun.Disk = to(e.Lun.Disk)
		}
	}
}

// Offered returns a copy of a stored tree as the peer gets it.
func (m *Mirror) Offered(t *Tree) *Tree {
	t = proto.CloneOf(t)
	t.MapPaths(func(local string) string {
		if rest, below := strings.CutPrefix(local, strings.TrimSuffix(m.Prefix, "/")+"/"); below {
			return "/" + rest
		}
		return local
	})
	for _, e := range t.Entries {
		e.Local = nil
	}
	return t
}

// Follows reports whether a path is one of the followed ones, or below one of them.
func Follows(followed []string, file string) bool {
	for _, f := range followed {
		if file == path.Clean(f) || strings.HasSuffix(f, "/") && strings.HasPrefix(file, f) {
			return true
		}
	}
	return false
}
