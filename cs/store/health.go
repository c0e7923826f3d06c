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

// ReplicaCount returns the number of replicas, including those being created or removed. It locks
// none of them, since a lock held during a sync would delay the heartbeat.
func (s *Store) ReplicaCount() (n uint64) {
	for i := range s.shards {
		sh := &s.shards[i]
		sh.mu.RLock()
		n += uint64(len(sh.m))
		sh.mu.RUnlock()
	}
	return n
}
