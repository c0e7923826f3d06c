// Package filestest has a namespace in memory, for tests: of what is built on package files, and as
// the model that the real namespace is compared with.
package filestest

import (
	"context"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"pstorage/blockstore/files"
)

// Memory is a namespace in memory. It keeps what was written before a Sync and after it alike.
type Memory struct {
	mu    sync.Mutex
	last  files.ID
	nodes map[files.ID]*node
}

type node struct {
	files.Info
	parent     files.ID
	target     string
	names      map[string]files.ID
	attributes map[string][]byte
	content    content
	open       int
}

// New returns a namespace with an empty root folder.
func New() *Memory {
	m := &Memory{last: 15, nodes: map[files.ID]*node{}}
	m.nodes[files.Root] = newNode(files.Root, files.Root, files.New{Kind: files.Folder, Mode: 0o755})
	return m
}

func newNode(id, parent files.ID, n files.New) *node {
	now := time.Now()
	out := &node{ID: id, Kind: n.Kind, Mode: n.Mode, UID: n.UID, GID: n.GID, Links: 1, Accessed: now, Modified: now, Changed: now,
		parent: parent, target: n.Target, attributes: map[string][]byte{}, content: content{}}
	switch n.Kind {
	case files.Folder:
		out.names, out.Links = map[string]files.ID{}, 2
	case files.Symlink:
		out.Size = int64(len(n.Target))
	}
	return out
}

func (m *Memory) folder(id files.ID) (*node, error) {
	n := m.nodes[id]
	switch {
	case n == nil:
		return nil, syscall.ENOENT
	case n.Kind != files.Folder:
		return nil, syscall.ENOTDIR
	}
	return n, nil
}

func (m *Memory) child(folder files.ID, name string) (*node, *node, error) {
	f, err := m.folder(folder)
	if err != nil {
		return nil, nil, err
	}
	n := m.nodes[f.names[name]]
	if n == nil {
		return f, nil, syscall.ENOENT
	}
	return f, n, nil
}

// Lookup implements files.Namespace.
func (m *Memory) Lookup(_ context.Context, folder files.ID, name string) (files.Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	_, n, err := m.child(folder, name)
	if err != nil {
		return files.Info{}, err
	}
	return n.info(), nil
}

func (n *node) info() files.Info {
	out := n.Info
	out.Space = int64(len(n.content)) * blockSize
	return out
}

// Stat implements files.Namespace.
func (m *Memory) Stat(_ context.Context, id files.ID) (files.Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := m.nodes[id]; n != nil {
		return n.info(), nil
	}
	return files.Info{}, syscall.ENOENT
}

// List implements files.Namespace.
func (m *Memory) List(_ context.Context, folder files.ID, after string, limit int) ([]files.Entry, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, err := m.folder(folder)
	if err != nil {
		return nil, err
	}
	var out []files.Entry
	for _, name := range slices.Sorted(maps.Keys(f.names)) {
		if name > after && len(out) < min(limit, files.MaxPage) {
			out = append(out, files.Entry{Name: name, Info: m.nodes[f.names[name]].info()})
		}
	}
	return out, nil
}

// Parent implements files.Namespace.
func (m *Memory) Parent(_ context.Context, folder files.ID) (files.ID, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, err := m.folder(folder)
	if err != nil {
		return 0, err
	}
	return f.parent, nil
}

// Create implements files.Namespace.
func (m *Memory) Create(_ context.Context, folder files.ID, name string, n files.New) (files.Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, old, err := m.child(folder, name)
	switch {
	case f == nil:
		return files.Info{}, err
	case old != nil:
		return files.Info{}, syscall.EEXIST
	case len(name) > 255:
		return files.Info{}, syscall.ENAMETOOLONG
	}
	m.last++
	made := newNode(m.last, folder, n)
	m.nodes[m.last] = made
	m.link(f, name, made)
	return made.info(), nil
}

func (m *Memory) link(f *node, name string, n *node) {
	f.names[name], n.parent = n.ID, f.ID
	if n.Kind == files.Folder {
		f.Links++
	}
	f.Modified, f.Changed = time.Now(), time.Now()
}

func (m *Memory) unlink(f *node, name string) {
	if m.nodes[f.names[name]].Kind == files.Folder {
		f.Links--
	}
	delete(f.names, name)
	f.Modified, f.Changed = time.Now(), time.Now()
}

// Remove implements files.Namespace.
func (m *Memory) Remove(_ context.Context, folder files.ID, name string, kind files.Kind) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, n, err := m.child(folder, name)
	if err != nil {
		return err
	}
	return m.remove(f, name, n, kind == files.Folder)
}

func (m *Memory) remove(f *node, name string, n *node, folder bool) error {
	switch {
	case folder && n.Kind != files.Folder:
		return syscall.ENOTDIR
	case !folder && n.Kind == files.Folder:
		return syscall.EISDIR
	case len(n.names) > 0:
		return syscall.ENOTEMPTY
	}
	m.unlink(f, name)
	n.Links = 0
	m.forget(n)
	return nil
}

// forget deletes a node without a name once nobody has it open.
func (m *Memory) forget(n *node) {
	if n.Links == 0 && n.open == 0 {
		delete(m.nodes, n.ID)
	}
}

// Rename implements files.Namespace.
func (m *Memory) Rename(_ context.Context, folder files.ID, name string, newFolder files.ID, newName string, mode files.RenameMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	f, n, err := m.child(folder, name)
	if err != nil {
		return err
	}
	to, old, err := m.child(newFolder, newName)
	switch {
	case to == nil:
		return err
	case old == n:
		return nil
	case m.within(n, to) || old != nil && mode == files.Exchange && m.within(old, f):
		return syscall.EINVAL
	case old != nil && mode == files.NoReplace:
		return syscall.EEXIST
	case old == nil && mode == files.Exchange:
		return syscall.ENOENT
	case old != nil && mode == files.Replace:
		if err := m.remove(to, newName, old, n.Kind == files.Folder); err != nil {
			return err
		}
	}
	m.unlink(f, name)
	if mode == files.Exchange {
		m.unlink(to, newName)
		m.link(f, name, old)
	}
	m.link(to, newName, n)
	return nil
}

// within reports whether a folder is n, or below it.
func (m *Memory) within(n, folder *node) bool {
	for ; folder != n; folder = m.nodes[folder.parent] {
		if folder.ID == files.Root {
			return false
		}
	}
	return true
}

// Change implements files.Namespace.
func (m *Memory) Change(_ context.Context, id files.ID, c files.Changes) (files.Info, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.nodes[id]
	if n == nil {
		return files.Info{}, syscall.ENOENT
	}
	set(&n.Mode, c.Mode)
	set(&n.UID, c.UID)
	set(&n.GID, c.GID)
	set(&n.Accessed, c.Accessed)
	set(&n.Modified, c.Modified)
	n.Changed = time.Now()
	return n.info(), nil
}

func set[T any](to, from *T) {
	if from != nil {
		*to = *from
	}
}

// Readlink implements files.Namespace.
func (m *Memory) Readlink(_ context.Context, id files.ID) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := m.nodes[id]; n != nil && n.Kind == files.Symlink {
		return n.target, nil
	}
	return "", syscall.EINVAL
}

// Attributes implements files.Namespace.
func (m *Memory) Attributes(_ context.Context, id files.ID) (map[string][]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n := m.nodes[id]; n != nil {
		return maps.Clone(n.attributes), nil
	}
	return nil, syscall.ENOENT
}

// SetAttribute implements files.Namespace.
func (m *Memory) SetAttribute(_ context.Context, id files.ID, name string, value []byte, mode files.AttributeMode) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.nodes[id]
	if n == nil {
		return syscall.ENOENT
	}
	old, there := n.attributes[name]
	all := len(name) + len(value) - len(old)
	for name, value := range n.attributes {
		all += len(name) + len(value)
	}
	switch {
	case there && mode == files.CreateOnly:
		return syscall.EEXIST
	case !there && mode == files.ReplaceOnly:
		return syscall.ENODATA
	case all > files.MaxAttributes:
		return syscall.ENOSPC
	}
	n.attributes[name] = slices.Clone(value)
	return nil
}

// RemoveAttribute implements files.Namespace.
func (m *Memory) RemoveAttribute(_ context.Context, id files.ID, name string) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	n := m.nodes[id]
	if n == nil {
		return syscall.ENOENT
	}
	if _, there := n.attributes[name]; !there {
		return syscall.ENODATA
	}
	delete(n.attributes, name)
	return nil
}

// Space implements files.Namespace.
func (m *Memory) Space(context.Context) (files.Space, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return files.Space{Total: 1 << 40, Free: 1 << 39, Files: uint64(len(m.nodes))}, nil
}

var _ files.Namespace = (*Memory)(nil)
