package spare

import (
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	bolt "go.etcd.io/bbolt"
)

func TestOnlyAWriteWithoutSpaceShrinksTheFileAndIsRepeated(t *testing.T) {
	dir := t.TempDir()
	db, err := bolt.Open(filepath.Join(dir, "db"), 0o600, &bolt.Options{NoSync: true})
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	const size = 10 * step
	path, noSpace := filepath.Join(dir, Name), &fs.PathError{Op: "write", Err: syscall.ENOSPC}
	sizeNow := func() int64 {
		info, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		return info.Size()
	}
	for _, c := range []struct {
		failure     error
		needs, left int64
		fails       bool
	}{
		{noSpace, 1, size - step, false},
		{noSpace, 2 * step, size - 3*step, false},
		{noSpace, size + 1, 0, true},
		{&fs.PathError{Op: "write", Err: syscall.EDQUOT}, 1, size - step, false},
		{&fs.PathError{Op: "write", Err: syscall.EIO}, 1, size, true},
		{syscall.ENOSPC, 1, size, true}, // of fdatasync
	} {
		if err := os.WriteFile(path, make([]byte, size), 0o600); err != nil {
			t.Fatal(err)
		}
		err := Update(db, Name, func(*bolt.Tx) error {
			if size-sizeNow() < c.needs {
				return c.failure
			}
			return nil
		})
		if (err != nil) != c.fails || sizeNow() != c.left {
			t.Errorf("%+v: got %v, and %d bytes are left", c, err, sizeNow())
		}
	}
}
