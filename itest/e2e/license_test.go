//go:build e2e

package e2e

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// A provider signs a license, puts it on a web server, and renews it there.
func TestALicenseFromItsSigningToItsRemoval(t *testing.T) {
	t.Parallel()
	c, site := newCluster(t, cluster.Options{}), t.TempDir()
	must(t, os.Mkdir(filepath.Join(site, "licenses"), 0o755))
	provider := httptest.NewServer(http.FileServer(http.Dir(site)))
	defer provider.Close()
	says := func(code int, want string, args ...string) {
		t.Helper()
		out, err := c.Run(newContext(t), args...)
		got := 0
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			got, out = exit.ExitCode(), err.Error()
		}
		if got != code || !strings.Contains(out, want) {
			t.Errorf("%v: exit code %d, want %d and %q in\n%s", args, got, code, want, out)
		}
	}
	hwid := strings.TrimSpace(command(t, c, "stat", "--license-hwid"))
	file := filepath.Join(site, "licenses", "PCSS.1")
	sign := func(key string, terms ...string) {
		t.Helper()
		args := []string{"sign-license", "PCSS.1", "--key", filepath.Join(c.Dir, key), "--new-key", "--hwid", hwid, "--server", provider.URL}
		must(t, os.WriteFile(file, []byte(command(t, c, append(args, terms...)...)), 0o644))
	}
	says(0, "no limits apply", "view-license")
	says(3, "no license to update", "update-license")
	says(2, "specify the provider's server with --server", "load-license", "-p", "ABCDEF-123456")
	says(3, "no such license", "load-license", "-p", "ABCDEF-123456", "--server", provider.URL)

	sign("ours", "--expires", "2001-01-01")
	says(5, "is EXPIRED", "load-license", "-f", file)
	sign("ours", "--capacity", "500G", "--snapshots=false")
	says(0, `status="VALID"`, "view-license", "-f", file)
	says(0, "License: PCSS.1 is ACTIVE", "load-license", "-p", "PCSS.1", "--server", provider.URL)
	says(0, "License: PCSS.1 is ACTIVE, 500GiB capacity", "stat")
	says(0, "no newer license", "update-license")
	command(t, c, "create", "v", "-s", "1M")
	says(5, "does not include snapshots", "snapshot", "create", "v")

	sign("theirs")
	says(5, "the new one is from", "update-license")
	sign("ours", "--capacity", "1T")
	says(0, "1TiB capacity", "update-license")
	says(0, "capacity=1024\n", "view-license")
	command(t, c, "snapshot", "create", "v")
	for range 2 {
		says(0, "no limits apply", "rm-license")
	}
	eventually.Succeeds(t, time.Minute, func() error {
		if out := command(t, c, "get-event"); !strings.Contains(out, "The license was removed") {
			return errors.New(out)
		}
		return nil
	})
}
