package store

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"

	"pstorage/cs/disk"
	"pstorage/internal/boltsum"
)

// lockWait is how long to wait while another process has the database open.
const lockWait = time.Second

// boltBucket has all entries. Part of the format.
var boltBucket = []byte("store")

type boltState struct {
	db    *boltsum.DB
	spare *spareFile // nil: read only
}

func openBolt(name string, create bool) (disk.StateDB, error) {
	if _, err := os.Stat(name); create == (err == nil) || err != nil && !errors.Is(err, fs.ErrNotExist) {
		if create {
			return nil, fmt.Errorf("%s: %w", name, fs.ErrExist)
		}
		return nil, fmt.Errorf("%w: %w", ErrFormat, err)
	}
	db, err := openVerified(name, bolt.Options{NoFreelistSync: true, FreelistType: bolt.FreelistMapType})
	if err != nil {
		return nil, err
	}
	b := &boltState{db: db, spare: &spareFile{name: filepath.Join(filepath.Dir(name), spareName)}}
	b.restoreSpare()
	return b, nil
}

// restoreSpare ignores errors, because the database also works without its spare file.
func (b *boltState) restoreSpare() {
	_ = b.db.View(func(tx *bolt.Tx) error { return b.spare.restore(tx.Size()) })
}

// openVerified fails with ErrFormat if the database is damaged or missing.
func openVerified(name string, o bolt.Options) (*boltsum.DB, error) {
	o.Timeout = lockWait
	switch db, err := boltsum.Open(name, boltsum.Options{Bolt: o, Spare: spareName}); {
	case err == nil:
		return db, nil
	case errors.Is(err, berrors.ErrTimeout):
		return nil, fmt.Errorf("%s: %w", name, ErrLocked)
	case errors.Is(err, boltsum.ErrDamaged), errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("%s: %w: %w", name, ErrFormat, err)
	default:
		return nil, fmt.Errorf("%s: %w", name, err)
	}
}

func (b *boltState) Load(visit func(key, value []byte) error) error {
	return b.db.View(func(tx *bolt.Tx) error {
		bucket := tx.Bucket(boltBucket)
		if bucket == nil {
			return fmt.Errorf("%w: bucket %q is missing", ErrFormat, boltBucket)
		}
		return bucket.ForEach(visit)
	})
}

// Commit implements StateDB. On a full disk, it uses the space of the spare file.
func (b *boltState) Commit(changes []disk.Change) error {
	err := b.commit(changes)
	if err == nil {
		b.restoreSpare()
	}
	return err
}

func (b *boltState) commit(changes []disk.Change) error {
	return b.db.Change(func(tx *boltsum.Tx) error {
		_, err := tx.CreateBucketIfNotExists(boltBucket)
		if err != nil {
			return err
		}
		for _, c := range changes {
			if c.Value == nil {
				err = tx.Delete(boltBucket, c.Key)
			} else {
				err = tx.Put(boltBucket, c.Key, c.Value)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *boltState) Close() error { return b.db.Close() }
