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
type spareFile struct{ name string }

// restore gives the file the size for a database of dbSize bytes, or as many steps of it as fit
// into half of the free space. If it fails, it is tried again after later transactions.
func (s *spareFile) restore(dbSize int64) error {
	have, want := int64(0), min((dbSize/spareSize+1)*spareSize, maxSpare)
	if info, err := os.Stat(s.name); err == nil {
		have = info.Size()
	}
	if have >= want {
		return nil
	}
	var space syscall.Statfs_t
	if err := syscall.Statfs(filepath.Dir(s.name), &space); err != nil {
		return err
	}
	if want = min(want, int64(space.Bavail)*space.Bsize/2/spareSize*spareSize); have >= want {
		return nil
	}
	part := s.name + ".new"
	if err := os.WriteFile(part, make([]byte, want), 0o600); err != nil { // filled with data, because a hole reserves no space
		return errors.Join(err, os.Remove(part))
	}
	return os.Rename(part, s.name)
}
