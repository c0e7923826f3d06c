package boltsum

import (
	"bytes"

	bolt "go.etcd.io/bbolt"
)

// Sum is the checksum of a database's entries, for a user that keeps it outside of the database.
type Sum uint64

// Add accounts for an entry that is stored.
func (s *Sum) Add(bucket, key, value []byte) { *s += Sum(hash(bucket, key, value)) }

// Remove accounts for an entry that is about to be replaced or deleted, if it exists.
func (s *Sum) Remove(b *bolt.Bucket, name, key []byte) {
	if found, value := b.Cursor().Seek(key); bytes.Equal(found, key) { // Get cannot tell a nil value from none
		*s -= Sum(hash(name, key, value))
	}
}

// SumOf reads all entries of a database.
func SumOf(tx *bolt.Tx) (s Sum, _ error) {
	err := guarded(func() error {
		return tx.ForEach(func(name []byte, b *bolt.Bucket) error {
			return b.ForEach(func(key, value []byte) error {
				s.Add(name, key, value)
				return nil
			})
		})
	})
	return s, err
}

// Verify returns ErrDamaged unless a database has this sum.
func (s Sum) Verify(tx *bolt.Tx) error {
	found, err := SumOf(tx)
	if err == nil && found != s {
		err = damaged("checksum mismatch")
	}
	return err
}
