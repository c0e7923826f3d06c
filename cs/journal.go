package cs

import (
	"fmt"
	"path/filepath"

	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/cs/store"
)

// Journal describes the write journal of a stopped chunk server; nil: it has none.
func Journal(dir string) (info *store.JournalInfo, err error) {
	err = Stopped(dir, func(at string) error {
		info, err = store.Journal(disk.OS{}, at)
		return err
	})
	return info, err
}

// AddJournal gives a stopped chunk server a write journal of size bytes in a folder of its own.
func AddJournal(dir, folder string, size int64) error {
	return Stopped(dir, func(at string) error { return addJournal(disk.OS{}, at, folder, size) })
}

// addJournal makes the journal's folder absolute, because the store records its path.
func addJournal(fsys disk.FS, at, folder string, size int64) error {
	if err := CheckJournalSize(size); err != nil {
		return err
	}
	folder, err := filepath.Abs(folder)
	if err != nil {
		return err
	}
	return store.AddJournal(fsys, at, folder, size)
}

// CheckJournalSize returns an error if a write journal cannot have that many bytes.
func CheckJournalSize(size int64) error {
	if size < store.MinJournal {
		return fmt.Errorf("a write journal of %d MiB is too small; the minimum is %d MiB", size>>20, store.MinJournal>>20)
	}
	return nil
}

// DropJournal applies the write journal of a stopped chunk server to its chunk files, and removes
// it.
func DropJournal(dir string) error {
	return Stopped(dir, func(at string) error { return store.DropJournal(disk.OS{}, at) })
}

// LoseJournal gives up the write journal of a stopped chunk server without applying it, and returns
// how many replicas are incomplete because of that.
func LoseJournal(dir string) (incomplete int, err error) {
	err = Stopped(dir, func(at string) error {
		incomplete, err = store.LoseJournal(disk.OS{}, at)
		return err
	})
	return incomplete, err
}

// ResizeJournal changes the size of the write journal of a stopped chunk server.
func ResizeJournal(dir string, size int64) error {
	if err := CheckJournalSize(size); err != nil {
		return err
	}
	return Stopped(dir, func(at string) error { return store.ResizeJournal(disk.OS{}, at, size) })
}

// makeJournal adds the requested journal, if any, to a new store.
func makeJournal(o CreateOptions, at string) error {
	if o.Journal == "" {
		return nil
	}
	return addJournal(o.fs(), at, o.Journal, o.JournalSize)
}

// unmakeJournal removes it again, so that the next attempt can use its folder.
func unmakeJournal(o CreateOptions, at string) error {
	if o.Journal == "" {
		return nil
	}
	return store.DropJournal(o.fs(), at)
}

func (o CreateOptions) fs() disk.FS {
	if o.Disk == nil {
		return disk.OS{}
	}
	return o.Disk
}

// journalStats returns the counters of the store's journal; zeros if it has none.
func (s *Server) journalStats() journal.Stats {
	if e, ok := s.engine.(interface{ JournalStats() (journal.Stats, bool) }); ok {
		st, _ := e.JournalStats()
		return st
	}
	return journal.Stats{}
}

// InternalJournalFailure returns why the server continues without its internal journal, or nil.
func (s *Server) InternalJournalFailure() error {
	if cause := s.droppedJournal.Load(); cause != nil {
		return *cause
	}
	return nil
}
