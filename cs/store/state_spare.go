package store

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

const (
	spareName = "state.spare"
	// A transaction copies the pages that it changes, so the spare file grows with the database in
	// steps of spareSize. maxSpare covers a command that changes 4,096 records on as many pages.
	spareSize = 4 << 20
	maxSpare  = 24 << 20
)

// spareFile reserves space on the disk for the database. Chunks leave a part of the disk free, but
// other programs may fill it. Without space for a transaction, no fence, version or state could be
// made durable, and the server would be useless for as long as it runs.
type spareFile struct {
	name string
	size int64
}

// restore creates the file, unless it exists, or would take more than half of the free space. If it
// fails, it is tried again after later transactions.
func (s *spareFile) restore() error {
	if db, err := os.Stat(filepath.Join(filepath.Dir(s.name), stateName)); err == nil {
		s.size = max(s.size, min((db.Size()/spareSize+1)*spareSize, maxSpare))
	}
	info, err := os.Stat(s.name)
	if err == nil && info.Size() >= s.size {
		return nil
	}
	var room syscall.Statfs_t
	if err := syscall.Statfs(filepath.Dir(s.name), &room); err != nil || int64(room.Bavail)*room.Bsize < 2*s.size {
		return err
	}
	part := s.name + ".new"
	if err := os.WriteFile(part, make([]byte, s.size), 0o600); err != nil { // filled with data, because a hole reserves no space
		return errors.Join(err, os.Remove(part))
	}
	return os.Rename(part, s.name)
}
