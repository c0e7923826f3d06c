package exports

import (
	"path/filepath"
	"slices"
	"testing"

	"pstorage/internal/damagetest"
)

func TestDamagedRecordsAreNotUsed(t *testing.T) {
	want, err := loadRecords("testdata/vhost.json")
	must(t, err)
	path := filepath.Join(t.TempDir(), "vhost.json")
	must(t, saveRecords(path, want))
	damagetest.Sweep(t, path, "testdata/vhost.json", 300, func(damage string) {
		if got, err := loadRecords(path); err == nil && !slices.Equal(got, want) {
			t.Errorf("%s: %+v", damage, got)
		}
	})
}
