package fuse

import (
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"pstorage/blockstore/files"
)

// slowOpen is the duration of an open after which its path is checked again: it has probably waited
// for another host, which may have renamed the file before closing it.
const slowOpen = 100 * time.Millisecond

// revalidate fails with ESTALE if the kernel may have reached one of the nodes through a name that
// another host has changed. The kernel then resolves the path again. Requests that destroy data by
// name call it first.
func (s *system) revalidate(c *call, ids ...files.ID) error {
	_, err := s.checkNames(c, s.dentries.leadingTo(ids...))
	return err
}

// checkNames is revalidate for a list of names. It returns those that are current.
func (s *system) checkNames(c *call, names []*dentry) (current []*dentry, err error) {
	if s.isCurrentPath(c, names) {
		return names, nil
	}
	var outdated []*dentry
	for _, e := range names {
		info, err := s.names.Lookup(c, e.parent, e.name)
		switch {
		case err != nil && files.Errno(err) != unix.ENOENT:
			return nil, err
		case err == nil && info.ID == e.id:
			current = append(current, e)
		default:
			outdated = append(outdated, e)
		}
	}
	if s.dentries.refuse(c.process, outdated) {
		return nil, unix.ESTALE
	}
	return current, nil
}

// isCurrentPath checks the usual case with one call: the names form the path that a node has now.
func (s *system) isCurrentPath(c *call, names []*dentry) bool {
	locator, ok := s.names.Namespace.(files.Locator)
	if !ok || len(names) < 2 {
		return false
	}
	path, parent := "", files.Root
	for _, e := range slices.Backward(names) {
		if e.parent != parent {
			return false
		}
		path, parent = path+"/"+e.name, e.id
	}
	at, err := locator.Locate(c, names[0].id)
	return err == nil && at.Path == path
}

// openByName opens a file for writing, provided that the path which has led to it still does.
func (s *system) openByName(c *call, id files.ID, open opener) (files.File, error) {
	names, err := s.checkNames(c, s.dentries.leadingTo(id))
	if err != nil {
		return nil, err
	}
	began := time.Now()
	file, err := open(c, id)
	if err != nil || time.Since(began) < slowOpen {
		return file, err
	}
	if _, err := s.checkNames(c, names); err != nil {
		_ = file.Close() // nothing was written
		return nil, err
	}
	return file, nil
}

// readlink returns the target of a symbolic link, or ESTALE if another host has renamed the link.
// Later requests do not show that their path went through a link, so it has to be checked here.
func (s *system) readlink(c *call, id files.ID) (string, error) {
	locator, ok := s.names.Namespace.(files.Locator)
	if !ok {
		return s.names.Readlink(c, id)
	}
	at, err := locator.Locate(c, id)
	if err != nil {
		return "", err
	}
	outdated := slices.DeleteFunc(s.dentries.leadingTo(id), func(e *dentry) bool {
		return e.id != id || e.entryName == entryName{at.Parent, at.Name}
	})
	if s.dentries.refuse(c.process, outdated) {
		return "", unix.ESTALE
	}
	return at.Target, nil
}
