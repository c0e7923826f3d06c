package store

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"

	"pstorage/cs/chunk"
	"pstorage/cs/disk"
	"pstorage/cs/journal"
	"pstorage/cs/storeapi"
)

// MinJournal is the least size of a store's journal, in bytes.
const MinJournal = 32 << 20

// JournalInfo describes the journal of a store.
type JournalInfo struct {
	ID      journal.ID
	Dir     string // its directory
	Size    int64  // bytes
	Records uint64 // records that the next start will apply
	Damage  error  // why the journal cannot be used
}

// Journal describes the journal of a store that is not in use; nil: it has none. An internal
// journal counts only if it is damaged.
func Journal(fsys disk.FS, dir string) (*JournalInfo, error) {
	was, err := readDatabase(fsys, dir)
	if err != nil || was.journal == nil {
		return nil, err
	}
	info := was.journal.inspect(fsys, dir)
	if was.journal.internal() && info.Damage == nil {
		return nil, nil
	}
	return &info, nil
}

func (w *journalState) inspect(fsys disk.FS, dir string) JournalInfo {
	info := JournalInfo{ID: w.id, Dir: w.directory(dir)}
	j, err := journal.Open(fsys, info.Dir, w.id, w.run, journal.Options{})
	if err != nil {
		info.Damage = err
		return info
	}
	info.Size = j.Stats().Size
	info.Records, err = j.Replay(func(*journal.Record) error { return nil })
	info.Damage = errors.Join(err, j.Close())
	return info
}

// AddJournal gives a store that is not in use a journal of size bytes in a directory of its own.
func AddJournal(fsys disk.FS, dir, at string, size int64) error {
	if err := emptyJournal(fsys, dir); err != nil {
		return fmt.Errorf("cannot add a write journal to %s: %w", dir, err)
	}
	err := change(fsys, dir, func(was *saved) ([]disk.Change, error) {
		if was.journal != nil {
			return nil, fmt.Errorf("%w: %s", ErrHasJournal, was.journal.dir)
		}
		if err := journal.Remove(fsys, dir+"/"+internalName); err != nil {
			return nil, err
		}
		w := was.newJournal(at)
		if err := journal.Create(fsys, at, w.id, size, w.run); err != nil {
			return nil, err
		}
		return []disk.Change{{Key: metaKey(metaJournal), Value: w.encode()}}, nil
	})
	if err != nil {
		return fmt.Errorf("cannot add a write journal to %s: %w", dir, err)
	}
	return nil
}

// newJournal returns the identity of a new journal in a directory; empty: of an internal one.
func (w *saved) newJournal(at string) *journalState {
	j := &journalState{run: w.firstRun(), dir: at}
	rand.Read(j.id[:])
	return j
}

// firstRun returns the first run of a new journal. Its record numbers are higher than all that
// replicas remember.
func (w *saved) firstRun() uint64 {
	run := uint64(1)
	for _, rec := range w.replicas {
		run = max(run, journal.RunOf(rec.since)+1)
	}
	return run
}

// DropJournal applies the whole journal of a store that is not in use, and deletes it.
func DropJournal(fsys disk.FS, dir string) error {
	if err := emptyJournal(fsys, dir); err != nil {
		return fmt.Errorf("cannot remove the write journal of %s: %w", dir, err)
	}
	return forgetJournal(fsys, dir, func(*saved) []disk.Change { return nil })
}

// LoseJournal gives up the unreadable journal of a store that is not in use. Unless the store was
// closed, the replicas that may lack writes from it become Outdated: the cluster rebuilds them, and
// they serve only if no other server has a better one. Those are the open replicas and, if the
// journal may have had entries, all others. LoseJournal returns their number.
func LoseJournal(fsys disk.FS, dir string) (incomplete int, err error) {
	if info, err := Journal(fsys, dir); info == nil { // a sound internal journal is never given up
		return 0, fmt.Errorf("cannot remove the write journal of %s: %w", dir, cmp.Or(err, ErrNoJournal))
	}
	err = forgetJournal(fsys, dir, func(was *saved) []disk.Change {
		if was.clean {
			return nil
		}
		changes, _ := was.readEntries(fsys, dir) // those before the damage save their layers
		for id, rec := range was.replicas {
			_, open := was.activity[id]
			if rec.state != InSync && rec.state != Syncing || !open && !was.mayLackEntries() {
				continue
			}
			incomplete++
			cause := Outdated
			if rec.state == Syncing {
				rec.state, rec.pulled, cause = Stale, false, MachineDied
				changes = append(changes, disk.Change{Key: idKey(kindReplica, id), Value: rec.encode()})
			}
			changes = append(changes, disk.Change{Key: idKey(kindActivity, id), Value: []byte{byte(cause)}}, newMark(id, false))
		}
		return changes
	})
	return incomplete, err
}

// forgetJournal removes the journal from the state, together with the changes that with returns,
// and deletes its file.
func forgetJournal(fsys disk.FS, dir string, with func(*saved) []disk.Change) error {
	var had *journalState
	err := change(fsys, dir, func(was *saved) ([]disk.Change, error) {
		if had = was.journal; had == nil {
			return nil, ErrNoJournal
		}
		return append(with(was), disk.Change{Key: metaKey(metaJournal)}, withoutEntries()), nil
	})
	if err != nil {
		return fmt.Errorf("cannot remove the write journal of %s: %w", dir, err)
	}
	if err := journal.Remove(fsys, had.directory(dir)); err != nil {
		return fmt.Errorf("the write journal was removed from %s, but its file cannot be deleted: %w", dir, err)
	}
	return nil
}

// emptyJournal opens and closes a store, which brings all writes into the chunk files. Blocks that
// were damaged before do not count as an error.
func emptyJournal(fsys disk.FS, dir string) error {
	var bad error
	s, err := Open(fsys, dir, Options{Reserve: -1, OnBadReplica: func(id chunk.ID, what string, corrupt bool) {
		if !corrupt {
			bad = fmt.Errorf("%w: chunk %s: %s", storeapi.ErrIO, id, what)
		}
	}})
	if err != nil {
		return err
	}
	return errors.Join(s.Close(), bad)
}

// change changes the state of a store that is not in use.
func change(fsys disk.FS, dir string, decide func(*saved) ([]disk.Change, error)) error {
	db, err := openState(fsys, dir, false)
	if err != nil {
		return err
	}
	was, err := loadState(db)
	if err != nil {
		return errors.Join(err, db.Close())
	}
	changes, err := decide(was)
	if err == nil {
		err = db.Commit(changes)
	}
	return errors.Join(err, db.Close())
}

// ResizeJournal replaces the journal of a store that is not in use by one of another size. If it
// fails half way, the store has no journal, and all of its writes are in the chunk files.
func ResizeJournal(fsys disk.FS, dir string, size int64) error {
	was, err := readDatabase(fsys, dir)
	if err == nil && (was.journal == nil || was.journal.internal()) {
		err = ErrNoJournal
	}
	if err != nil {
		return fmt.Errorf("cannot resize the write journal of %s: %w", dir, err)
	}
	if err := DropJournal(fsys, dir); err != nil {
		return err
	}
	if err := AddJournal(fsys, dir, was.journal.dir, size); err != nil {
		return fmt.Errorf("%s no longer has a write journal: %w", dir, err)
	}
	return nil
}
