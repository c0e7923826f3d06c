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
	"pstorage/internal/spare"
)

// lockWait is how long to wait while another process has the database open.
const lockWait = time.Second

// boltBucket has all entries. Part of the format.
var boltBucket = []byte("store")

type boltState struct {
	db    *bolt.DB
	spare *spareFile // nil: read only
}

func openBolt(name string, create bool) (disk.StateDB, error) {
	if _, err := os.Stat(name); create == (err == nil) || err != nil && !errors.Is(err, fs.ErrNotExist) {
		if create {
			return nil, fmt.Errorf("%s: %w", name, fs.ErrExist)
		}
		return nil, fmt.Errorf("%w: %w", ErrFormat, err)
	}
	db, err := bolt.Open(name, 0o600, &bolt.Options{Timeout: lockWait, NoFreelistSync: true,
		FreelistType: bolt.FreelistMapType})
	if errors.Is(err, berrors.ErrTimeout) {
		return nil, fmt.Errorf("%s: %w", name, ErrLocked)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	b := &boltState{db: db, spare: &spareFile{name: filepath.Join(filepath.Dir(name), spareName), size: spareSize}}
	_ = b.spare.restore() // the database also works without its spare file
	return b, nil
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
		_ = b.spare.restore()
	}
	return err
}

func (b *boltState) commit(changes []disk.Change) error {
	return spare.Update(b.db, spareName, func(tx *bolt.Tx) error {
		bucket, err := tx.CreateBucketIfNotExists(boltBucket)
		if err != nil {
			return err
		}
		for _, c := range changes {
			if c.Value == nil {
				err = bucket.Delete(c.Key)
			} else {
				err = bucket.Put(c.Key, c.Value)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

func (b *boltState) Close() error { return b.db.Close() }
