//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Units that make install has installed can start: they name the program's path, and the file that
// they read exists. An existing file is not replaced.
func TestInstalledUnitsFindWhatTheyNeed(t *testing.T) {
	t.Parallel()
	need(t, "make")
	root := t.TempDir()
	install := func() {
		t.Helper()
		command := exec.CommandContext(newContext(t), "make", "install", "DESTDIR="+root, "PREFIX=/usr")
		command.Dir = "../.."
		if out, err := command.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	install()
	units, err := filepath.Glob(filepath.Join(root, "usr/lib/systemd/system/*.service"))
	if err != nil || len(units) < 4 {
		t.Fatalf("%d units, %v", len(units), err)
	}
	for _, unit := range units {
		text, err := os.ReadFile(unit)
		if err != nil {
			t.Fatal(err)
		}
		for line := range strings.Lines(string(text)) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
			file, _, _ := strings.Cut(value, " ")
			if !strings.HasPrefix(name, "Exec") && name != "EnvironmentFile" || strings.HasPrefix(file, "-") {
				continue
			}
			if _, err := os.Stat(filepath.Join(root, file)); err != nil {
				t.Errorf("%s: %s: %v", filepath.Base(unit), name, err)
			}
		}
	}
	settings := filepath.Join(root, "etc/pstorage/daemons.env")
	if err := os.WriteFile(settings, []byte("CLUSTER=mine\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	install()
	if text, err := os.ReadFile(settings); string(text) != "CLUSTER=mine\n" {
		t.Errorf("the settings are %q now, %v", text, err)
	}
}
