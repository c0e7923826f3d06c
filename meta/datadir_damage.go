package meta

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pstorage/internal/lockfile"
	"pstorage/meta/raft/raftstore"
)

// claimDirectory reads the identity of a server that starts, and locks its directory.
func (s *Server) claimDirectory(dir string) (err error) {
	if s.identity, err = readIdentity(dir); err != nil {
		return err
	}
	if s.lock, err = lockfile.Take(filepath.Join(dir, lockFile)); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, raftFile)); errors.Is(err, fs.ErrNotExist) && !wasRemoved(dir) { // Raft would begin an empty one
		return fmt.Errorf("%w: %s is missing", raftstore.ErrCorrupt, filepath.Join(dir, raftFile))
	}
	if s.identity.Sum == 0 {
		if err := writeIdentity(dir, s.identity); err != nil {
			s.log.Warn("cannot add a checksum to the identity file", "error", err)
		}
	}
	return nil
}

// adviseOnDamage adds the remedy to an error that is due to a damaged directory.
func adviseOnDamage(err error) error {
	if !errors.Is(err, raftstore.ErrCorrupt) && !errors.Is(err, ErrIdentity) && !errors.Is(err, ErrProtection) {
		return err
	}
	return fmt.Errorf("%w. If the other metadata servers have a quorum, remove this one with \"pstorage rm-mds ID\", "+
		"and create another with \"pstorage join\" (make-mds after a manual setup). "+
		"Otherwise, run mds-recover on the newest directory or backup that mds-dump can read", err)
}
