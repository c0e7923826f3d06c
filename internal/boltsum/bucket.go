package boltsum

import (
	"bytes"
	"encoding/binary"
	"errors"

	bolt "go.etcd.io/bbolt"
	berrors "go.etcd.io/bbolt/errors"
)

// twinName returns the name of the bucket that has the hashes of a bucket's entries.
func twinName(name []byte) []byte { return append([]byte{'~'}, name...) }

func twinValue(bucket, key, value []byte) []byte {
	return binary.LittleEndian.AppendUint64(nil, hash(bucket, key, value))
}

// Bucket is a bucket whose reads are compared with its twin. Its methods do not return if they
// meet damage, so they may only be used inside Catch, or a transaction of a DB.
type Bucket struct {
	name          []byte
	entries, twin *bolt.Bucket
	changes       int
}

// OpenBucket opens a bucket that has a twin.
func OpenBucket(tx *bolt.Tx, name []byte) *Bucket {
	defer blameDatabase()
	b := &Bucket{name: name, entries: tx.Bucket(name), twin: tx.Bucket(twinName(name))}
	if b.entries == nil || b.twin == nil {
		panic(damage{damaged("bucket %q or its checksums are missing", name)})
	}
	return b
}

// Get returns the value of a key, or nil if the key does not exist.
func (b *Bucket) Get(key []byte) []byte {
	defer blameDatabase()
	value, sum := b.entries.Get(key), b.twin.Get(key)
	if value != nil || sum != nil {
		b.check(value != nil && b.matches(key, value, sum))
	}
	return value
}

func (b *Bucket) matches(key, value, sum []byte) bool {
	return len(sum) == 8 && binary.LittleEndian.Uint64(sum) == hash(b.name, key, value)
}

func (b *Bucket) check(intact bool) {
	if !intact {
		panic(damage{damaged("checksum mismatch in bucket %q", b.name)})
	}
}

// Put sets an entry. A DB is changed through Tx instead.
func (b *Bucket) Put(key, value []byte) error {
	defer blameDatabase()
	b.changes++
	if err := b.entries.Put(key, nonNil(value)); err != nil {
		return err
	}
	return b.twin.Put(key, twinValue(b.name, key, value))
}

// nonNil keeps bbolt's Get from reporting an empty value as missing until the commit.
func nonNil(value []byte) []byte {
	if value == nil {
		return []byte{}
	}
	return value
}

// Delete removes an entry, if it exists. A DB is changed through Tx instead.
func (b *Bucket) Delete(key []byte) error {
	defer blameDatabase()
	b.changes++
	return errors.Join(b.entries.Delete(key), b.twin.Delete(key))
}

// ForEach visits all entries in order, until visit fails.
func (b *Bucket) ForEach(visit func(key, value []byte) error) error {
	c := b.Cursor()
	for key, value := c.First(); key != nil; key, value = c.Next() {
		if err := visit(key, value); err != nil {
			return err
		}
	}
	return nil
}

// Cursor is a bolt.Cursor over a Bucket and its twin. Next tolerates changes of the bucket. Last
// and Prev may not follow a deletion in the same transaction, because bbolt stops at empty pages.
type Cursor struct {
	bucket        *Bucket
	entries, twin bolt.Cursor
	key           []byte // of the present entry
	changes       int    // of the bucket, when the cursor last moved
}

// Cursor returns a cursor without a position.
func (b *Bucket) Cursor() *Cursor {
	return &Cursor{bucket: b, entries: *b.entries.Cursor(), twin: *b.twin.Cursor()}
}

func (c *Cursor) move(step func(*bolt.Cursor) ([]byte, []byte)) (key, value []byte) {
	defer blameDatabase()
	key, value = step(&c.entries)
	twinKey, sum := step(&c.twin)
	if key != nil || twinKey != nil {
		c.bucket.check(bytes.Equal(key, twinKey) && c.bucket.matches(key, value, sum))
	}
	c.key, c.changes = key, c.bucket.changes
	return key, value
}

// Seek moves to the first entry whose key is not below from. The key is nil if there is none.
func (c *Cursor) Seek(from []byte) (key, value []byte) {
	return c.move(func(c *bolt.Cursor) ([]byte, []byte) { return c.Seek(from) })
}

// First moves to the first entry.
func (c *Cursor) First() (key, value []byte) {
	return c.Seek(nil) // unlike bbolt's First, this does not loop on a zeroed page
}

// Last moves to the last entry.
func (c *Cursor) Last() (key, value []byte) {
	c.First() // checks the type of the root page
	return c.move((*bolt.Cursor).Last)
}

// Next moves to the following entry.
func (c *Cursor) Next() (key, value []byte) {
	switch {
	case c.key == nil:
		return nil, nil
	case c.changes != c.bucket.changes: // that may have shifted each of the two cursors differently
		return c.Seek(append(bytes.Clone(c.key), 0))
	}
	return c.move((*bolt.Cursor).Next)
}

// Prev moves to the preceding entry.
func (c *Cursor) Prev() (key, value []byte) { return c.move((*bolt.Cursor).Prev) }

// Compare returns ErrDamaged unless all entries of a bucket match its twin.
func Compare(tx *bolt.Tx, name []byte) error {
	return Catch(func() error { return OpenBucket(tx, name).ForEach(func(_, _ []byte) error { return nil }) })
}

// ResetTwin gives a bucket an empty twin.
func ResetTwin(tx *bolt.Tx, name []byte) error {
	if err := tx.DeleteBucket(twinName(name)); err != nil && !errors.Is(err, berrors.ErrBucketNotFound) {
		return err
	}
	_, err := tx.CreateBucket(twinName(name))
	return err
}

// twinBatch is the most entries that one transaction of RenewTwin adds, which bounds its memory.
const twinBatch = 1 << 16

// RenewTwin rebuilds the twin of a bucket that is known to be intact, unless it is up to date. An
// older version does not maintain it.
func RenewTwin(db *bolt.DB, name []byte) error {
	if db.View(func(tx *bolt.Tx) error { return Compare(tx, name) }) == nil {
		return nil
	}
	err := db.Update(func(tx *bolt.Tx) error { return ResetTwin(tx, name) })
	for from := []byte{}; from != nil && err == nil; {
		err = db.Update(func(tx *bolt.Tx) error {
			c, twin := tx.Bucket(name).Cursor(), tx.Bucket(twinName(name))
			twin.FillPercent = 1
			key, value := c.Seek(from)
			for n := 0; key != nil && n < twinBatch; n++ {
				if err := twin.Put(key, twinValue(name, key, value)); err != nil {
					return err
				}
				key, value = c.Next()
			}
			from = bytes.Clone(key)
			return nil
		})
	}
	return err
}
