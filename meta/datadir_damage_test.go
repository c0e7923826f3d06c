package meta

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"pstorage/internal/damagetest"
	"pstorage/meta/raft/raftstore"
)

func TestADamagedIdentityIsNotUsed(t *testing.T) {
	dir := fixed(t)
	want, err := readIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	damagetest.Sweep(t, filepath.Join(dir, identityFile), filepath.Join(dir, raftFile), 500, func(damage string) {
		got, err := readIdentity(dir)
		if err == nil {
			got.Sum = want.Sum
		}
		if !errors.Is(err, ErrIdentity) && !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", damage, got, err)
		}
	})
}

func TestAServerDoesNotStartWithoutItsLog(t *testing.T) {
	c := found(t, 1)
	config := c.running[0].config
	c.stop(0)
	for _, lose := range []func(string) error{func(path string) error { return os.Truncate(path, 0) }, os.Remove} {
		if err := lose(filepath.Join(config.Dir, raftFile)); err != nil {
			t.Fatal(err)
		}
		if _, err := Start(within(t), config); !errors.Is(err, raftstore.ErrCorrupt) || !strings.Contains(err.Error(), "rm-mds") {
			t.Errorf("got %v, want ErrCorrupt with advice", err)
		}
	}
}
