package luks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pstorage/internal/gate"
)

const testUUID = "6f1c0a52-3b7e-4d19-9a60-2c5d8e4f7b13"

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheKeyFileAndTheDerivationNeverChange(t *testing.T) {
	text, err := os.ReadFile("testdata/pcs1.key")
	check(t, err)
	keys, err := Parse("# a comment\r\n\r\n"+string(text), "pcs1")
	check(t, err)
	const fromOpenSSL = "449b014cb55f59e4db13ef1182825e2d8a89b079ccc2a00c66048442e688b9d7" // by the manual's command
	if got := keys[0].passphrase(testUUID); got != fromOpenSSL || string(keys.Encode()) != string(text) {
		t.Errorf("passphrase %s, file %s", got, keys.Encode())
	}
}

func TestWrongKeyFilesAreRefusedWithoutBeingQuoted(t *testing.T) {
	good := string(Ring{}.Next("pcs1").Encode())
	secret := strings.Fields(good)[3]
	for _, text := range []string{"", secret, good[:len(good)-3], strings.Replace(good, " 1 ", " 0 ", 1),
		strings.Replace(good, "pcs1", "pcs2", 1), good + string(Ring{}.Next("pcs1").Encode())} {
		if _, err := Parse(text, "pcs1"); err == nil || strings.Contains(err.Error(), secret[:16]) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(string(Ring{}.Next("pcs1").Next("pcs1").Encode()))
	f.Fuzz(func(t *testing.T, text string) {
		if keys, err := Parse(text, "pcs1"); err == nil {
			if again, err := Parse(string(keys.Encode()), "pcs1"); err != nil || !slices.Equal(again, keys) {
				t.Errorf("%v has become %v: %v", keys, again, err)
			}
		}
	})
}

func formatted(t *testing.T, key Key) Device {
	t.Helper()
	if err := CheckProgram(); err != nil {
		t.Skip(err)
	}
	d := Device{filepath.Join(t.TempDir(), "disk"), testUUID}
	check(t, errors.Join(os.WriteFile(d.Path, nil, 0o600), os.Truncate(d.Path, 20<<20)))
	check(t, d.Format(t.Context(), key, "pstorage"))
	return d
}

// failAfter makes cryptsetup fail once it has changed the header n times, and logs its arguments.
func failAfter(t *testing.T, real string, n int) (log string) {
	dir := t.TempDir()
	script := fmt.Sprintf(`#!/bin/sh
echo "$*" >>%[1]s/log
[ "$(grep -c -e ^luks -e '^token [ir]' %[1]s/log)" -le %[2]d ] && exec %[3]s "$@"
`, dir, n, real)
	check(t, os.WriteFile(dir+"/cryptsetup", []byte(script), 0o700))
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return dir + "/log"
}

func TestARotationSurvivesAnInterruptionAtEachStep(t *testing.T) {
	keys, ctx := Ring{}.Next("pcs1").Next("pcs1"), t.Context()
	real, _ := exec.LookPath("cryptsetup")
	const changes = 4 // add a slot, remove a slot, remove the token, add the token
	d := formatted(t, keys[1])
	header, err := os.ReadFile(d.Path)
	check(t, err)
	for n := range changes + 1 {
		check(t, os.WriteFile(d.Path, header, 0o600))
		log := failAfter(t, real, n)
		if err := d.Rotate(ctx, keys); (err == nil) != (n == changes) {
			t.Fatalf("after %d changes: %v", n, err)
		}
		if args, _ := os.ReadFile(log); strings.Contains(string(args), keys[0].passphrase(d.UUID)) {
			t.Errorf("a passphrase is in the arguments: %s", args)
		}
		failAfter(t, real, 1000)
		_, err := d.Find(ctx, keys)
		check(t, errors.Join(err, d.Rotate(ctx, keys)))
		_, err = d.Find(ctx, keys[:1])
		check(t, err)
		if _, err := d.Find(ctx, keys[1:]); !errors.Is(err, ErrWrongKey) || !strings.Contains(err.Error(), keys[0].String()) {
			t.Errorf("after %d changes, the old key: %v", n, err)
		}
	}
}

func TestAWrongKeyChangesNothingAndAnErasedDiskAcceptsNone(t *testing.T) {
	keys, ctx := Ring{}.Next("pcs1"), t.Context()
	d := formatted(t, keys[0])
	if err := d.Rotate(ctx, Ring{}.Next("pcs1").Next("pcs1")); !errors.Is(err, ErrWrongKey) {
		t.Errorf("rotation with another key: %v", err)
	}
	permit := func(subject string) gate.Permit {
		p, err := gate.Open(ctx, subject, gate.Check{Run: func(context.Context) gate.Verdict { return gate.Clear() }})
		check(t, err)
		return p
	}
	previous := Device{d.Path, "00000000" + d.UUID[8:]}
	if d.Erase(ctx, permit(previous.UUID)) == nil || d.Erased(ctx) {
		t.Error("a device was erased with the permit for another")
	}
	if err := previous.Erase(ctx, permit(previous.UUID)); err == nil {
		t.Error("a device was erased under the UUID of its previous header")
	}
	_, err := d.Find(ctx, keys)
	check(t, errors.Join(err, d.Erase(ctx, permit(d.UUID)), d.Erase(ctx, permit(d.UUID))))
	if _, err := d.Find(ctx, keys); !errors.Is(err, ErrWrongKey) {
		t.Errorf("after the erasure: %v", err)
	}
}

func TestARenumberedKeyKeepsItsSlot(t *testing.T) {
	old := Ring{}.Next("pcs1")[0]
	renumbered, d := old, formatted(t, old)
	renumbered.Generation++
	check(t, d.Rotate(t.Context(), Ring{renumbered, old}))
	_, err := d.Find(t.Context(), Ring{renumbered})
	check(t, err)
}

func TestARetiredSlotIsRemovedWithoutItsKey(t *testing.T) {
	lost, kept, added, ctx := Ring{}.Next("pcs1"), Ring{}.Next("pcs1"), Ring{}.Next("pcs1"), t.Context()
	d := formatted(t, lost[0])
	want := func(step string, retired bool, openers ...Key) {
		t.Helper()
		got, err := d.HasRetired(ctx)
		if check(t, err); got != retired {
			t.Errorf("%s: HasRetired is %v", step, got)
		}
		for i, key := range slices.Concat(lost, kept, added) {
			accepted, err := d.Accepts(ctx, key)
			if check(t, err); accepted != slices.Contains(openers, key) {
				t.Errorf("%s: key %d is accepted: %v", step, i, accepted)
			}
		}
	}
	check(t, errors.Join(d.Retire(ctx, lost), d.Rotate(ctx, lost)))
	want("the host has kept its key after all", false, lost[0])

	check(t, errors.Join(d.Admit(ctx, kept[0], lost), d.Retire(ctx, lost), d.Retire(ctx, lost)))
	want("before the rotation", true, lost[0], kept[0])
	text, err := run(ctx, []string{"token", "export", d.Path, "--token-id", "30"})
	if strings.TrimSpace(string(text)) != `{"type":"pstorage-retired","keyslots":["0"]}` {
		t.Errorf("the format has changed: %s, %v", text, err)
	}
	real, _ := exec.LookPath("cryptsetup")
	failAfter(t, real, 1)
	if d.Rotate(ctx, kept) == nil {
		t.Fatal("the rotation was not interrupted")
	}
	failAfter(t, real, 1000)
	check(t, errors.Join(d.Admit(ctx, added[0], kept), d.Rotate(ctx, kept)))
	want("the administrator has reused the slot's number", false, kept[0], added[0])
}
