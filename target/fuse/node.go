package fuse

import "pstorage/blockstore/files"

// node is what the server knows of the kernel's state of a regular file.
type node struct {
	id      files.ID
	appends *appendOrder
	pages   pageCache
	handles map[*openFile]struct{} // system.mu
}

// node returns the state of a file that the kernel knows, or is being told of.
func (s *system) node(id files.ID) *node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nodeLocked(id)
}

func (s *system) nodeLocked(id files.ID) *node {
	n := s.nodes[id]
	if n == nil {
		n = &node{id: id, appends: newAppendOrder()}
		s.nodes[id] = n
	}
	return n
}

// addHandle gives an open file its handle.
func (s *system) addHandle(id files.ID, file files.File) (uint64, *openFile) {
	s.mu.Lock()
	defer s.mu.Unlock()
	open := &openFile{File: file, node: s.nodeLocked(id)}
	if open.node.handles == nil {
		open.node.handles = map[*openFile]struct{}{}
	}
	s.last++
	s.open[s.last], open.node.handles[open] = open, struct{}{}
	return s.last, open
}

// anyHandle returns one of the open files of a node, or nil.
func (s *system) anyHandle(n *node) *openFile {
	s.mu.Lock()
	defer s.mu.Unlock()
	for open := range n.handles {
		return open
	}
	return nil
}

// Forget implements fuse.RawFileSystem. A node stays until all its lookups are forgotten, because
// it has the lengths that the kernel may hold.
func (s *system) Forget(id, lookups uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	forgotten := s.dentries.forget(files.ID(id), lookups)
	if n := s.nodes[files.ID(id)]; forgotten && n != nil && len(n.handles) == 0 {
		delete(s.nodes, files.ID(id))
	}
}
