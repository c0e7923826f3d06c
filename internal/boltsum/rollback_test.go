package boltsum

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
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

// errnoChanger shows the guard what bbolt logs, with another system error in place of EINVAL.
type errnoChanger struct {
	scanGuard
	errno syscall.Errno
}

func (c errnoChanger) Errorf(format string, args ...any) {
	last := len(args) - 1
	if err, ok := args[last].(error); ok {
		args[last] = errors.New(strings.Replace(err.Error(), syscall.EINVAL.Error(), c.errno.Error(), 1))
	}
	c.scanGuard.Errorf(format, args...)
}

func TestAFileThatCannotGrowKeepsItsFreeListOnlyOnAFullDisk(t *testing.T) {
	for errno, wantRollback := range map[syscall.Errno]bool{syscall.ENOSPC: true, syscall.EDQUOT: true, syscall.EIO: false} {
		path := filepath.Join(t.TempDir(), "db")
		var file *os.File
		db, err := bolt.Open(path, 0o600, &bolt.Options{Logger: errnoChanger{newScanGuard(), errno},
			OpenFile: func(name string, flag int, mode os.FileMode) (_ *os.File, err error) {
				file, err = os.OpenFile(name, flag, mode)
				return file, err
			}})
		must(t, err)
		readOnly, err := os.Open(path)
		must(t, err)
		must(t, errors.Join(unix.Dup3(int(readOnly.Fd()), int(file.Fd()), 0), readOnly.Close())) // truncate fails with EINVAL

		tx, err := db.Begin(true)
		must(t, err)
		_, err = tx.CreateBucket([]byte("new"))
		must(t, err)
		if err := Catch(tx.Commit); err == nil || !strings.HasPrefix(err.Error(), "file resize error") {
			t.Fatalf("%v: the commit returns %v", errno, err)
		}
		if rolledBack := tx.Rollback() != nil; rolledBack != wantRollback {
			t.Errorf("%v: bbolt has rolled back: %v, want %v", errno, rolledBack, wantRollback)
		}
		must(t, db.Close())
	}
}
