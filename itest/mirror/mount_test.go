package mirror

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
)

// node is an entry of a directory as a user sees it.
type node struct {
	kind      files.Kind
	mode, uid uint32
	data      []byte // of a link: its target
	uuid      string // of a volume
}

// tree has the entries below a directory, by relative path. Those named *.vol are volumes.
type tree map[string]node

func isVolume(name string) bool { return strings.HasSuffix(name, ".vol") }

func (t tree) names() []string { return slices.Sorted(maps.Keys(t)) }

func (t tree) encode(withUUIDs bool) [][]byte {
	out := [][]byte{nil}
	for _, name := range t.names() {
		n := t[name]
		if !withUUIDs {
			n.uuid = ""
		}
		out = append(out, fmt.Appendln(nil, name, n.kind, n.mode, n.uid, n.uuid, len(n.data)), n.data)
	}
	return out
}

func (t tree) equal(other tree) bool {
	return slices.EqualFunc(t.encode(true), other.encode(true), bytes.Equal)
}

func (t tree) String() (text string) {
	for _, name := range t.names() {
		n := t[name]
		text += fmt.Sprintf("\n%s: kind %d, mode %o, owner %d, %d bytes (%.4x) %s", name, n.kind, n.mode, n.uid, len(n.data), digest([][]byte{n.data}), n.uuid)
	}
	return text
}

// mount uses a site's files as a mount does.
type mount struct {
	*files.Client
	s *site
}

func (s *site) mounted(f func(mount)) {
	conn, err := s.admin.Conn()
	s.must(err)
	identity := blockstore.Identity{ID: uuid.New(), Incarnation: 1}
	store, err := s.admin.BlockClientAs(identity)
	s.must(err)
	client := files.NewClient(files.Config{Meta: conn.Client, Store: store, Identity: identity})
	f(mount{client, s})
	s.must(errors.Join(client.Close(), store.Close()))
}

func (m mount) id(file string) files.ID {
	if file == "." {
		return files.Root
	}
	info, err := m.Lookup(m.s.t.Context(), m.id(path.Dir(file)), path.Base(file))
	m.s.must(err)
	return info.ID
}

func (m mount) create(file string, n files.New) error {
	_, err := m.Create(m.s.t.Context(), m.id(path.Dir(file)), path.Base(file), n)
	return err
}

func (m mount) rename(from, to string, mode files.RenameMode) error {
	return m.Rename(m.s.t.Context(), m.id(path.Dir(from)), path.Base(from), m.id(path.Dir(to)), path.Base(to), mode)
}

func (m mount) remove(file string, kind files.Kind) error {
	return m.Remove(m.s.t.Context(), m.id(path.Dir(file)), path.Base(file), kind)
}

// edit sets the length of a file, and then writes to it.
func (m mount) edit(file string, length, offset int, data []byte) {
	ctx := m.s.t.Context()
	f, err := m.Open(ctx, m.id(file))
	m.s.must(err)
	m.s.must(errors.Join(f.Truncate(ctx, int64(length)), f.WriteAt(ctx, data, int64(offset)), f.Sync(ctx), f.Close()))
}

// replace gives a file new contents by a rename, as ploop does with its descriptor.
func (m mount) replace(file string, data []byte) {
	m.s.must(m.create(file+".new", files.New{Mode: 0o640}))
	m.edit(file+".new", 0, 0, data)
	m.s.must(m.rename(file+".new", file, files.Replace))
}

func (m mount) addTo(t tree, directory, prefix string) {
	ctx := m.s.t.Context()
	entries, err := m.List(ctx, m.id(directory), "", files.MaxPage)
	m.s.must(err)
	for _, e := range entries {
		n, file := node{kind: e.Kind, mode: e.Mode, uid: e.UID}, path.Join(directory, e.Name)
		switch e.Kind {
		case files.Folder:
			m.addTo(t, file, prefix+e.Name+"/")
		case files.Symlink:
			target, err := m.Readlink(ctx, e.ID)
			m.s.must(err)
			n.data = []byte(target)
		default:
			f, err := m.OpenForReading(ctx, e.ID)
			m.s.must(err)
			n.data = make([]byte, e.Size)
			got, err := f.ReadAt(ctx, n.data, 0)
			m.s.must(errors.Join(err, f.Close()))
			n.data = n.data[:got]
		}
		if isVolume(e.Name) {
			n.uuid = m.s.uuid(file)
		}
		t[prefix+e.Name] = n
	}
}

func (s *site) tree(directory string) tree {
	t := tree{}
	s.mounted(func(m mount) { m.addTo(t, directory, "") })
	return t
}

func (s *site) uuid(volume string) string {
	v, err := s.admin.Volume(s.t.Context(), volume)
	s.must(err)
	return v.UUID
}

func (s *site) removeVolume(volume string) {
	plan, err := s.admin.PlanRemoveVolume(s.t.Context(), volume)
	s.must(err)
	s.must(s.admin.RemoveVolume(s.t.Context(), plan))
}
