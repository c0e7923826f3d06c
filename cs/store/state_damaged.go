package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	bolt "go.etcd.io/bbolt"

	"pstorage/cs/disk"
)

// readState reads the state of a store that is not in use, without changing anything. If the
// database is damaged, the error is ErrFormat.
func readState(fsys disk.FS, dir string) (*saved, error) {
	was, err := readDatabase(fsys, dir)
	if err == nil {
		_, was.unread = was.readEntries(fsys, dir)
	}
	return was, err
}

func readDatabase(fsys disk.FS, dir string) (*saved, error) {
	if _, ok := fsys.(disk.StateFS); ok {
		db, err := openState(fsys, dir, false)
		if err != nil {
			return nil, err
		}
		was, err := loadState(db)
		return was, errors.Join(err, db.Close())
	}
	return readBolt(dir + "/" + stateName)
}

func readBolt(name string) (*saved, error) {
	db, err := openVerified(name, bolt.Options{ReadOnly: true})
	if err != nil {
		return nil, err
	}
	defer db.Close()
	was, err := loadState(&boltState{db: db})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	return was, nil
}

// replaceState replaces the database of a store that is not in use by a new one with only these
// entries. It keeps the old database, if there was one, and returns its new name. The old one stays
// in place until the new one is complete.
func replaceState(fsys disk.FS, dir string, entries []disk.Change) (kept string, err error) {
	if own, ok := fsys.(disk.StateFS); ok {
		return "", own.ReplaceState(dir+"/"+stateName, entries)
	}
	name := dir + "/" + stateName
	fresh := name + ".new"
	if err := os.Remove(fresh); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	db, err := openBolt(fresh, true)
	if err != nil {
		return "", err
	}
	if err := errors.Join(db.Commit(entries), db.Close()); err != nil {
		return "", err
	}
	kept = name + ".before-" + time.Now().UTC().Format(quarantineDate)
	if err := os.Link(name, kept); errors.Is(err, fs.ErrNotExist) {
		kept = ""
	} else if err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	if err := os.Rename(fresh, name); err != nil {
		return kept, err
	}
	return kept, fsys.SyncDir(dir)
}

// contents returns the state as entries of a database.
func (w *saved) contents() []disk.Change {
	clean := byte(0)
	if w.clean {
		clean = 1
	}
	all := []disk.Change{
		{Key: metaKey(metaFormat), Value: []byte{storeFormat, 0, 0, 0}},
		{Key: metaKey(metaBoot), Value: append([]byte{}, w.cache...)},
		{Key: metaKey(metaClean), Value: []byte{clean}},
		{Key: metaKey(metaGeneration), Value: w.generation.encode()},
		dateOf(later(w.changed)),
	}
	if w.journal != nil {
		all = append(all, disk.Change{Key: metaKey(metaJournal), Value: w.journal.encode()})
	}
	if w.entries != 0 {
		all = append(all, entriesFrom(w.entries))
	}
	for file, epoch := range w.epochs {
		all = append(all, disk.Change{Key: epochKey(file), Value: encodeUint64(epoch)})
	}
	for file, origin := range w.origins {
		all = append(all, disk.Change{Key: originKey(file), Value: []byte(origin)})
	}
	for file, g := range w.gone {
		all = append(all, disk.Change{Key: goneKey(file), Value: g.encode()})
	}
	for id, rec := range w.replicas {
		all = append(all, disk.Change{Key: idKey(kindReplica, id), Value: rec.encode()})
	}
	for id, cause := range w.activity {
		all = append(all, disk.Change{Key: idKey(kindActivity, id), Value: []byte{byte(cause)}})
	}
	for id := range w.unused {
		all = append(all, newMark(id, true))
	}
	for id, layer := range w.provisional {
		all = append(all, provisionalMark(id, layer))
	}
	for id, when := range w.verified {
		all = append(all, disk.Change{Key: idKey(kindVerified, id), Value: encodeUint64(uint64(when))})
	}
	for id, in := range w.intents {
		all = append(all, disk.Change{Key: idKey(kindIntent, id), Value: in.encode()})
	}
	return all
}
