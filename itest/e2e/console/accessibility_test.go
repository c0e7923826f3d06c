//go:build e2e

package console

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"testing"

	"pstorage/itest/harness/browser"
	"pstorage/itest/harness/ports"
)

// axePath is where make test-deps installs axe-core.
const axePath = "../../../.cache/axe/axe.min.js"

// auditPages runs axe-core on each kind of page in both themes. The browser is signed in by link.
func auditPages(t *testing.T, s *site, b *browser.Browser, base string) {
	axe, err := os.ReadFile(axePath)
	if errors.Is(err, fs.ErrNotExist) {
		t.Skip("axe-core is not installed; make test-deps installs it with npm")
	}
	must(t, err)
	audit := func(name string) {
		for _, dark := range []bool{false, true} {
			b.Screen(1280, 800, dark)
			for _, finding := range b.Audit(string(axe)) {
				t.Errorf("%s (dark theme: %v): %s", name, dark, finding)
			}
		}
	}
	furnish(t, s.signedIn("admin"))
	s.command("api-token", "create", "ci", "--role", "viewer")
	s.command("flatten", "demo", "--background")
	b.Open(base + "/volumes")
	b.SeeIn(".pager", "1 to 50")
	for _, address := range slices.Concat(pages, []string{"/target?name=t", "/accounts", "/tokens", "/repository",
		"/do/add-host", "/do/add-cs", "/do/set-parameter?parameter=ha.mode", "/tasks", "/do/create", "/do/delete-volumes?volumes=demo", "/none"}) {
		b.Open(base + address)
		audit(address)
	}
	b.Open(base + "/hosts")
	b.Run("document.querySelector('a.host').click()", nil)
	b.See("Targets on this host")
	audit("a host")
	b.Open(base + "/do/remove?volume=demo")
	b.Click("Delete")
	b.See("needs confirmation")
	audit("a task")
	b.Click("Sign out")
	b.See("Sign in to")
	audit("sign-in")
	b.Fill("Username", "admin")
	b.Fill("Password", password+browser.Enter)
	b.Click("Change password")
	b.See("Current password")
	audit("/password")
	b.Run("document.querySelector('h1').style.opacity = 0.1", nil)
	findings := b.Audit(string(axe))
	must(t, b.Err())
	if len(findings) != 1 {
		t.Errorf("a planted lack of contrast gives the findings %q", findings)
	}
}

// furnish creates a target, a snapshot with a clone, and enough volumes for a second page.
func furnish(t *testing.T, v visitor) {
	port, err := ports.Free()
	must(t, err)
	v.done("create-chap", "user", "esx", "password", password, "again", password)
	v.done("create-target", "name", "t", "address", "127.0.0.1:"+strconv.Itoa(port), "account", "esx")
	v.done("add-lun", "target", "t", "lun", "1", "size", "1G")
	v.done("snapshot", "volume", "demo", "name", "one")
	clone := []string{"clone", "demo@one"}
	for i := range 50 {
		clone = append(clone, "vm"+strconv.Itoa(i))
	}
	v.command(clone...)
}
