package cs

import (
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/google/uuid"

	"pstorage/cs/wire/access"
	"pstorage/internal/damagetest"
	"pstorage/internal/smallfile"
	"pstorage/meta/trust/transport"
)

func TestDamagedRulesCountAsThoseOfAClosedCluster(t *testing.T) {
	dir, want := t.TempDir(), access.Rules{Revision: 7, Mode: transport.Closed, CRC: true, Revoked: []uuid.UUID{uuid.NameSpaceDNS}}
	path := filepath.Join(dir, protectionName)
	old, err := want.Encode()
	if err == nil {
		err = os.WriteFile(path, old, 0o600)
	}
	if got, loadErr := loadRules(dir); err != nil || loadErr != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("the file of an older version: %+v, %v, %v", got, err, loadErr)
	}
	if err := smallfile.SealJSONFile(path); err != nil {
		t.Fatal(err)
	}
	if got, err := loadRules(dir); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("with its checksum: %+v, %v", got, err)
	}
	damagetest.Sweep(t, path, "protection.go", 1000, func(damage string) {
		if got, err := loadRules(dir); got.Mode != transport.Closed || err == nil && !reflect.DeepEqual(got, want) {
			t.Errorf("after %s: %+v, %v", damage, got, err)
		}
	})
}
