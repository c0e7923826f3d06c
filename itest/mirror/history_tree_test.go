package mirror

import (
	"bytes"
	"maps"
	"slices"
	"strings"

	"pstorage/admin"
	"pstorage/admin/views"
	"pstorage/blockstore/files"
	"pstorage/meta/mirrorpb"
)

// Few names, so that they are often reused.
var (
	fileNames   = []string{"descriptor", "image", "sub/delta"}
	volumeNames = []string{"a.vol", "b.vol", "sub/c.vol"}
)

func (h *history) addTree(s *site, t tree) {
	h.add(s, t.encode(true))
	h.tip[s].tree = t
}

// changeTree makes a few changes, until the directory is in a state that it has not had before.
func (h *history) changeTree(s *site) {
	t := maps.Clone(h.tip[s].tree)
	s.mounted(func(m mount) {
		for left := 1 + h.random.IntN(4); left > 0 || h.versions[digest(t.encode(true))] != nil; left-- {
			h.changeEntry(m, t)
		}
	})
	h.addTree(s, t)
}

func (h *history) changeEntry(m mount, t tree) {
	names := [][]string{fileNames, volumeNames}[h.random.IntN(2)]
	name, other := names[h.random.IntN(len(names))], names[h.random.IntN(len(names))]
	file, s := h.directory+"/"+name, m.s
	if _, exists := t["sub"]; !exists {
		s.must(m.create(h.directory+"/sub", files.New{Kind: files.Folder, Mode: 0o750}))
		s.must(m.create(h.directory+"/sub/link", files.New{Kind: files.Symlink, Mode: 0o777, Target: "../image"}))
		t["sub"], t["sub/link"] = node{kind: files.Folder, mode: 0o750}, node{kind: files.Symlink, mode: 0o777, data: []byte("../image")}
	}
	n, exists := t[name]
	_, otherExists := t[other]
	switch choice := h.random.IntN(8); {
	case !isVolume(name) && (!exists || choice == 0):
		t[name] = node{mode: 0o640, data: noise(h.random, 1+h.random.IntN([]int{kib, 200 * kib}[h.random.IntN(2)]))}
		m.replace(file, t[name].data)
	case !exists:
		v, err := s.admin.CreateVolume(h.t.Context(), file, admin.VolumeOptions{Size: 128 * kib})
		s.must(err)
		t[name] = node{mode: 0o600, data: make([]byte, 128*kib), uuid: v.UUID}
	case choice <= 1:
		s.must(m.remove(file, files.Regular))
		delete(t, name)
	case choice == 2 && otherExists:
		s.must(m.rename(file, h.directory+"/"+other, files.Exchange))
		t[name], t[other] = t[other], n
	case choice <= 3:
		s.must(m.rename(file, h.directory+"/"+other, files.Replace))
		delete(t, name)
		t[other] = n
	case choice == 4:
		n.mode, n.uid = 0o600|h.random.Uint32N(0o100), h.random.Uint32N(1000)
		_, err := m.Change(h.t.Context(), m.id(file), files.Changes{Mode: &n.mode, UID: &n.uid})
		s.must(err)
		t[name] = n
	default:
		data := make([]byte, 1+h.random.IntN(300*kib))
		at := h.random.IntN(len(data))
		written := noise(h.random, min(len(data)-at, 1+h.random.IntN(20*kib)))
		copy(data, n.data)
		copy(data[at:], written)
		m.edit(file, len(data), at, written)
		n.data = data
		t[name] = n
	}
}

func (h *history) isDirectoryClosed(s *site) (closed bool) {
	s.mounted(func(m mount) { closed = m.create(h.directory+"/stray", files.New{}) != nil })
	return closed
}

func (h *history) existing(what string, t tree) *version {
	v := h.versions[digest(t.encode(true))]
	if v == nil {
		h.t.Fatalf("%s has a state that never existed:%v", what, t)
	}
	return v
}

// point reads a point of a site. It returns nil if a volume was deleted before that could be done.
func (h *history) point(s *site, id []byte) *version {
	name := "@" + mirrorpb.SnapshotName(id)
	if v := h.snapshots[s.name+name]; v != nil {
		return v
	}
	listed, err := s.real.Tree(h.t.Context(), h.id, id)
	s.must(err)
	t := tree{}
	for _, e := range listed.Entries[1:] {
		n := node{mode: e.Posix.Mode, uid: e.Posix.Uid, data: e.Content}
		switch {
		case e.Local.GetLost():
			return h.snapshots[s.other.name+name]
		case e.Kind == mirrorpb.Entry_MEMBER:
			source, closeSource, err := s.real.Read(h.t.Context(), e.Path, e.Local.Snapshot, nil)
			s.must(err)
			n.data = s.contents(source.Device)[:e.Size]
			s.must(closeSource())
		case e.Kind == mirrorpb.Entry_DIRECTORY:
			n.kind = files.Folder
		case e.Kind == mirrorpb.Entry_LINK:
			n.kind, n.data = files.Symlink, []byte(e.Link)
		}
		if isVolume(e.Path) {
			n.uuid = views.UUIDText(e.Uuid)
		}
		t[strings.TrimPrefix(e.Path, "/"+h.directory+"/")] = n
	}
	h.snapshots[s.name+name] = h.existing(s.name+name, t)
	return h.snapshots[s.name+name]
}

// checkDirectory is checkSite for a followed directory.
func (h *history) checkDirectory(s *site, m *mirrorpb.Mirror) {
	var newest *version
	for _, p := range m.Points() {
		newest = h.point(s, p.Id)
	}
	if m.Role != mirrorpb.Role_PRIMARY {
		h.tip[s] = newest
	} else if m.Incoming == nil && h.existing(s.name, s.tree(h.directory)) != h.tip[s] {
		h.t.Fatalf("the directory of %s has the wrong version", s.name)
	}
	var entries []files.Entry
	s.mounted(func(m mount) {
		all, err := m.List(h.t.Context(), files.Root, "", files.MaxPage)
		s.must(err)
		entries = slices.DeleteFunc(all, func(e files.Entry) bool {
			_, err := m.Lookup(h.t.Context(), e.ID, h.directory)
			return err != nil || !strings.HasPrefix(e.Name, "diverged-") || h.snapshots[s.name+e.Name] != nil
		})
	})
	for _, e := range entries {
		h.keepDiverged(s, e.Name)
	}
}

// keepDiverged finds the versions that a copy equals, which has UUIDs of its own.
func (h *history) keepDiverged(s *site, name string) {
	copied := s.tree(name + "/" + h.directory)
	for _, v := range h.versions {
		if slices.EqualFunc(v.tree.encode(false), copied.encode(false), bytes.Equal) {
			h.kept, h.snapshots[s.name+name] = append(h.kept, v), v
		}
	}
	if h.snapshots[s.name+name] == nil || !h.consented[s] {
		h.t.Fatalf("%s of %s never existed, or was replaced without consent:%v", name, s.name, copied)
	}
}

// checkFailover expects the secondary to open with the primary's directory.
func (h *history) checkFailover(primary *site) {
	primary.failOver(h.id)
	if got := primary.other.tree(h.directory); !got.equal(h.tip[primary].tree) {
		h.t.Fatalf("after a failover:%v\nwant:%v", got, h.tip[primary].tree)
	}
}
