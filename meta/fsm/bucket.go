package fsm

import bolt "go.etcd.io/bbolt"

// bucket is a bucket of the database that is opened on first use. Most transactions use three or
// four, and opening all of them would cost more than the rest of a lookup.
type bucket struct {
	tx     *bolt.Tx
	name   []byte
	opened *bolt.Bucket
}

func (b *bucket) open() *bolt.Bucket {
	if b.opened == nil {
		b.opened = b.tx.Bucket(b.name)
	}
	return b.opened
}

// Get is bolt.Bucket.Get.
func (b *bucket) Get(key []byte) []byte { return b.open().Get(key) }

// Cursor is bolt.Bucket.Cursor.
func (b *bucket) Cursor() *bolt.Cursor { return b.open().Cursor() }

// ForEach is bolt.Bucket.ForEach.
func (b *bucket) ForEach(f func(key, value []byte) error) error { return b.open().ForEach(f) }
