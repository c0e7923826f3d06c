package store

import (
	"path"

	"pstorage/cs/journal"
)

// DiskPaths returns one path on each disk that the store uses. They exist as long as it is open.
func (s *Store) DiskPaths() []string {
	paths := []string{path.Join(s.dir, chunksName)}
	if dir := s.JournalDir(); dir != "" {
		paths = append(paths, path.Join(dir, journal.FileName))
	}
	return paths
}

// StateError returns why the state database has failed, or nil. After a failure, the store cannot
// change any replica's state until it is reopened.
func (s *Store) StateError() error {
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	return s.db.err
}
