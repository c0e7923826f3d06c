// Package boltsum protects a bbolt database against damage. By itself, bbolt has no checksums of
// its data, panics on invalid pages, and silently undoes the last transaction if its meta page is
// bad.
//
// # Format
//
// Every transaction stores a seal under the key "seal" of the bucket "checksum", little endian:
//
//	 0 [8] magic "PSBOLTSM"
//	 8 u64 ID of the transaction
//	16 u64 sum of the hashes of all entries in other buckets, modulo 2^64
//	24 u64 XXH64 of bytes 0 to 23
//
// The hash of an entry is the XXH64 of its bucket's name, key and value, each after its u64 length.
// A transaction therefore hashes only what it changes. Buckets must not be nested.
//
// Older versions leave the seal as it is. After them, Open checks only the structure of the pages,
// and seals the database again.
//
// # Twins
//
// The seal is verified only by Open. To find damage while the database is open, a bucket can have a
// twin: the bucket "~" + name, with the same keys and the u64 hash of each entry. A Bucket repeats
// each lookup in the twin, which has other pages. That also proves that a missing key is absent.
package boltsum

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io/fs"
	"slices"

	"github.com/cespare/xxhash/v2"
	bolt "go.etcd.io/bbolt"

	"pstorage/internal/spare"
)

// Part of the format.
const (
	sealBucket = "checksum"
	sealKey    = "seal"
	sealMagic  = "PSBOLTSM"
	sealSize   = 32
)

// seal is the checksum of a database after a transaction. The zero value is none.
type seal struct{ tx, sum uint64 }

func sealPrefix(tx uint64) []byte { return binary.LittleEndian.AppendUint64([]byte(sealMagic), tx) }

func (s seal) encode() []byte {
	b := binary.LittleEndian.AppendUint64(sealPrefix(s.tx), s.sum)
	return binary.LittleEndian.AppendUint64(b, xxhash.Sum64(b))
}

// decodeSeal returns none for invalid bytes.
func decodeSeal(b []byte) seal {
	if le := binary.LittleEndian; len(b) == sealSize && le.Uint64(b[24:]) == xxhash.Sum64(b[:24]) {
		return seal{le.Uint64(b[8:]), le.Uint64(b[16:])}
	}
	return seal{}
}

func putSeal(tx *bolt.Tx, sum uint64) error {
	b, err := tx.CreateBucketIfNotExists([]byte(sealBucket))
	if err != nil {
		return err
	}
	return b.Put([]byte(sealKey), seal{uint64(tx.ID()), sum}.encode())
}

func hash(bucket, key, value []byte) uint64 {
	var h xxhash.Digest
	var length [8]byte
	h.Reset()
	for _, part := range [...][]byte{bucket, key, value} {
		binary.LittleEndian.PutUint64(length[:], uint64(len(part)))
		_, _ = h.Write(length[:]) // never fails
		_, _ = h.Write(part)
	}
	return h.Sum64()
}

// Options are the options of Open.
type Options struct {
	Bolt  bolt.Options
	Spare string // the name of the spare file (package spare)
	// Salvage accepts whatever a database with valid pages contains.
	Salvage bool
	// Twinned are small buckets that can be read with OpenBucket. Open creates them, and their twins.
	Twinned [][]byte
}

// DB is a database that is changed only through Change.
type DB struct {
	*bolt.DB
	spare    string
	twinned  [][]byte
	progress Progress
}

// Open verifies a database and opens it. It creates one that does not exist.
func Open(path string, o Options) (*DB, error) {
	found, err := verify(path, o)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	o.Bolt.Logger = newScanGuard()
	db, err := bolt.Open(path, 0o600, &o.Bolt)
	if err != nil {
		return nil, err
	}
	if !found.sealed && !o.Bolt.ReadOnly {
		addSeal := func(tx *bolt.Tx) error { return putSeal(tx, found.sum) }
		if err := guarded(func() error { return spare.Update(db, o.Spare, addSeal) }); err != nil {
			return nil, errors.Join(err, db.Close())
		}
	}
	opened := &DB{DB: db, spare: o.Spare, twinned: o.Twinned}
	if len(o.Twinned) > 0 {
		if err := opened.Change((*Tx).renewTwins); err != nil {
			return nil, errors.Join(err, db.Close())
		}
	}
	return opened, nil
}

// Change runs a transaction, and seals it. It can call change several times. Damage that occurs
// while the database is open never enters the sum, so the next Open finds it.
func (db *DB) Change(change func(*Tx) error) error {
	current := db.progress.Begin()
	return guarded(func() error {
		return spare.Update(db.DB, db.spare, func(btx *bolt.Tx) error {
			if err := current(btx); err != nil {
				return err
			}
			last := decodeSeal(btx.Bucket([]byte(sealBucket)).Get([]byte(sealKey)))
			if last.tx+1 != uint64(btx.ID()) {
				return damaged("the checksum of the last transaction is missing")
			}
			tx := &Tx{btx, last.sum, db.twinned}
			if err := change(tx); err != nil {
				return err
			}
			return putSeal(btx, tx.sum)
		})
	})
}

// View is bolt.DB.View that fails on an invalid page, instead of panicking.
func (db *DB) View(read func(*bolt.Tx) error) error {
	current := db.progress.Begin()
	return guarded(func() error {
		return db.DB.View(func(tx *bolt.Tx) error {
			if err := current(tx); err != nil {
				return err
			}
			return read(tx)
		})
	})
}

// Tx is a transaction. Entries must be changed only by its Put and Delete.
type Tx struct {
	*bolt.Tx
	sum     uint64
	twinned [][]byte
}

// Put sets an entry in an existing bucket.
func (tx *Tx) Put(bucket, key, value []byte) error {
	if tx.hasTwin(bucket) {
		if err := tx.Put(twinName(bucket), key, twinValue(bucket, key, value)); err != nil {
			return err
		}
	}
	tx.sum += hash(bucket, key, value)
	return tx.subtract(bucket, key).Put(key, nonNil(value))
}

// Delete removes an entry, if it exists.
func (tx *Tx) Delete(bucket, key []byte) error {
	if tx.hasTwin(bucket) {
		if err := tx.Delete(twinName(bucket), key); err != nil {
			return err
		}
	}
	return tx.subtract(bucket, key).Delete(key)
}

func (tx *Tx) hasTwin(bucket []byte) bool {
	return slices.ContainsFunc(tx.twinned, func(name []byte) bool { return bytes.Equal(name, bucket) })
}

// renewTwins rebuilds the twins, which an older version does not maintain.
func (tx *Tx) renewTwins() error {
	for _, name := range tx.twinned {
		twin := twinName(name)
		if old := tx.Bucket(twin); old != nil {
			_ = old.ForEach(func(key, value []byte) error { tx.sum -= hash(twin, key, value); return nil })
		}
		b, err := tx.CreateBucketIfNotExists(name)
		if err == nil {
			err = ResetTwin(tx.Tx, name)
		}
		if err == nil {
			err = b.ForEach(func(key, value []byte) error { return tx.Put(twin, key, twinValue(name, key, value)) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (tx *Tx) subtract(bucket, key []byte) *bolt.Bucket {
	b := tx.Bucket(bucket)
	if old := b.Get(key); old != nil {
		tx.sum -= hash(bucket, key, old)
	}
	return b
}
