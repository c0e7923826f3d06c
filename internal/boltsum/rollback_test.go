package boltsum

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"

	bolt "go.etcd.io/bbolt"
	"golang.org/x/sys/unix"
)

// A scan of the damaged pages would end the process.
func TestAFailedChangeOfADamagedDatabaseReturnsAnError(t *testing.T) {
	for bucket, want := range map[string]error{"large": ErrDamaged, "small": syscall.EBADF} {
		path, _ := filled(t, 1, 4)
		var file *os.File
		o := quick
		o.Bolt.OpenFile = func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
			file, err = os.OpenFile(name, flag, mode)
			return file, err
		}
		db, err := Open(path, o)
		must(t, err)
		must(t, db.Change(churn(rand.New(rand.NewPCG(3, 0)), 100, 0)))
		must(t, db.View(func(tx *bolt.Tx) error {
			_, err := file.WriteAt(bytes.Repeat([]byte{0xff}, minPageSize), int64(tx.Bucket([]byte("large")).Root())*minPageSize)
			return err
		}))
		readOnly, err := os.Open(path)
		must(t, err)
		must(t, errors.Join(unix.Dup3(int(readOnly.Fd()), int(file.Fd()), 0), readOnly.Close())) // all writes fail

		for range 2 { // the first has released its lock
			err := db.Change(func(tx *Tx) error { return tx.Put([]byte(bucket), []byte("key"), nil) })
			if !errors.Is(err, want) {
				t.Errorf("a change of bucket %s returns %v, want %v", bucket, err, want)
			}
		}
		must(t, db.Close())
	}
}
