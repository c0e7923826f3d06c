package store

import (
	"errors"
	"path/filepath"
	"reflect"
	"testing"

	"pstorage/cs/disk"
	"pstorage/internal/damagetest"
)

func TestADamagedDatabaseIsRefusedUnlessItsContentIsIntact(t *testing.T) {
	dir, other := filepath.Join(t.TempDir(), "cs"), filepath.Join(t.TempDir(), "cs")
	repairable(t, disk.OS{}, dir)
	created(t, disk.OS{}, other)
	want, err := readState(disk.OS{}, dir)
	must(t, err)
	damagetest.Sweep(t, filepath.Join(dir, stateName), filepath.Join(other, stateName), 20, func(damage string) {
		db, err := openState(disk.OS{}, dir, false)
		if errors.Is(err, ErrFormat) {
			return
		}
		must(t, err)
		defer db.Close()
		if got, err := loadState(db); !reflect.DeepEqual(got, want) {
			t.Errorf("%s changes the state: %v", damage, err)
		}
	})
}
