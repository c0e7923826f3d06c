// Package spare keeps a bbolt database writable on a disk that other programs have filled. The
// owner of the database reserves space in a spare file, which shrinks when a transaction needs that
// space.
package spare

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	bolt "go.etcd.io/bbolt"
)

// Name is the spare file that the databases in a metadata server's directory share.
const Name = "spare"

// step is how much space is released at a time. The program that has filled the disk may still be
// running, and takes whatever a transaction leaves.
const step = 128 << 10

// Update is db.Update that may use the space of the file name in the database's directory. It can
// call change several times.
func Update(db *bolt.DB, name string, change func(*bolt.Tx) error) error {
	err := update(db, change)
	for size := int64(step); NoSpace(err) && release(filepath.Join(filepath.Dir(db.Path()), name), size); size *= 2 {
		err = update(db, change)
	}
	return err
}

// update is db.Update, except that a panic causes no scan of the database. bbolt scans it in a new
// goroutine, where a second unreadable page would end the process.
func update(db *bolt.DB, change func(*bolt.Tx) error) error {
	tx, err := db.Begin(true)
	if err != nil {
		return err
	}
	defer func() { _ = tx.Rollback() }() // fails only if the transaction has ended
	if err := change(tx); err != nil {
		return err
	}
	return tx.Commit()
}

// release shrinks a file by up to size bytes, and reports whether it could.
func release(path string, size int64) bool {
	info, err := os.Stat(path)
	return err == nil && info.Size() > 0 && os.Truncate(path, max(0, info.Size()-size)) == nil
}

// NoSpace reports whether a transaction failed because a page could not be written. The database
// writes its own record of a transaction after all pages, so the transaction did not take place.
// This does not cover failed syncs, which may have lost anything.
func NoSpace(err error) bool {
	at, ok := errors.AsType[*fs.PathError](err)
	return ok && at.Op == "write" && (errors.Is(at, syscall.ENOSPC) || errors.Is(at, syscall.EDQUOT))
}
