package blockstore

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestAnIdentitySurvivesARestartWithANewIncarnation(t *testing.T) {
	dir := t.TempDir()
	a, err := LoadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := LoadIdentity(dir); !errors.Is(err, ErrIdentityInUse) {
		t.Errorf("taken twice: %v", err)
	}
	if err := a.Release(); err != nil {
		t.Fatal(err)
	}
	b, err := LoadIdentity(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer b.Release()
	if a.ID != b.ID || b.Incarnation != a.Incarnation+1 {
		t.Errorf("%x %d became %x %d", a.ID, a.Incarnation, b.ID, b.Incarnation)
	}
}

// A cloned machine has a copy of the folder, and must not take the leases of the original for its
// own.
func TestACopyOfTheFolderIsAnotherClient(t *testing.T) {
	dir, copied := t.TempDir(), t.TempDir()
	load := func(dir string) Identity {
		t.Helper()
		id, err := LoadPlacedIdentity(dir)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { id.Release() })
		return id
	}
	first := load(dir)
	if err := os.CopyFS(copied, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	if clone := load(copied); clone.ID == first.ID || clone.Place == first.Place {
		t.Errorf("the copy is the same client: %x at %s", clone.ID, clone.Place)
	}
	if err := first.Release(); err != nil {
		t.Fatal(err)
	}
	if again := load(dir); again.ID != first.ID || again.Incarnation != first.Incarnation+1 || again.Place != first.Place {
		t.Errorf("%v was started again as %v", first, again)
	}
}

func TestADamagedIdentityIsRefused(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, identityFile), []byte("rubbish 7\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadIdentity(dir); !errors.Is(err, ErrIdentity) {
		t.Errorf("got %v", err)
	}
}

func FuzzParseIdentity(f *testing.F) {
	f.Add("01234567-89ab-cdef-0123-456789abcdef 12\n")
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		if id, err := parseIdentity(text); err != nil && id != (Identity{}) {
			t.Errorf("%q: both %v and %v", text, id, err)
		}
	})
}

func TestAFrontEndStartsWithANewIdentityIfItCannotStoreOne(t *testing.T) {
	dir := t.TempDir()
	first, err := LoadPlacedIdentity(dir)
	if err = errors.Join(err, first.Release()); err != nil {
		t.Fatal(err)
	}
	full := func(string, []byte, os.FileMode) error { return syscall.ENOSPC }
	next, err := nextIncarnation(dir, first.Place, true, full)
	if err != nil || next.ID == first.ID || next.Place != first.Place {
		t.Errorf("%+v after %+v: %v", next, first, err)
	}
}
