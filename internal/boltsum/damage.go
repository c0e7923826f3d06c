package boltsum

import (
	"errors"
	"fmt"
	"runtime/debug"
	"sync/atomic"

	bolt "go.etcd.io/bbolt"
)

// ErrDamaged means that a database does not have the content that was last committed.
var ErrDamaged = errors.New("the database is damaged")

func damaged(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrDamaged, fmt.Sprintf(format, args...))
}

// damage is the panic that ends a transaction which has met damage.
type damage struct{ error }

// blameDatabase is deferred around calls of bbolt, which panics on invalid pages.
func blameDatabase() {
	switch r := recover().(type) {
	case nil:
	case damage:
		panic(r)
	default:
		panic(damage{damaged("%v", r)})
	}
}

// Catch returns ErrDamaged as soon as a Bucket meets damage. Other panics pass.
func Catch(do func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		switch r := recover().(type) {
		case nil:
		case damage:
			err = r.error
		default:
			panic(r)
		}
	}()
	return do()
}

// guarded turns every panic, and faults in bbolt's mapping, into ErrDamaged.
func guarded(do func() error) error {
	return Catch(func() error {
		defer blameDatabase()
		return do()
	})
}

// Progress notices when an open database falls back to an earlier transaction, as bbolt does
// silently if the newer meta page is damaged. The zero value is ready for use.
type Progress struct{ committed atomic.Int64 }

// Begin returns the check for a transaction that the caller is about to begin.
func (p *Progress) Begin() func(*bolt.Tx) error {
	want := int(p.committed.Load())
	return func(tx *bolt.Tx) error {
		id := tx.ID()
		base := id
		if tx.Writable() {
			base--
			tx.OnCommit(func() { p.committed.Store(int64(id)) })
		}
		if base < want {
			return damaged("transaction %d is lost", want)
		}
		return nil
	}
}

// Reset forgets a database that was replaced.
func (p *Progress) Reset() { p.committed.Store(0) }
