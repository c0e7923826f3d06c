//go:build e2e

package console

import (
	"bytes"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"pstorage/itest/harness/browser"
	"pstorage/itest/harness/cluster"
)

func TestHostsDisksAndSettingsInChromium(t *testing.T) {
	t.Parallel()
	s, c := startCluster(t, cluster.Options{Closed: true, Replicas: "3:2"})
	b, err := browser.Start(t.Context(), t.TempDir(), true)
	if errors.Is(err, browser.ErrMissing) {
		t.Skip(err)
	}
	must(t, err)
	defer b.Close()
	s.command("create", "demo", "-s", "1G")
	transfer(t, c.NBD("demo"), true, bytes.Repeat([]byte{1}, 4096))
	viewer := s.signedIn("viewer")
	b.Open(strings.TrimSpace(s.command("console", "link")))
	addHost(s, c, b, viewer)
	// The server's next test write fails, while the other jobs are done.
	must(t, os.Rename(c.CSDir(2), c.CSDir(2)+".failed"))
	changeSetting(s, b, viewer)
	addDisk(s, b)
	findFailedDisk(s, b, viewer)
	if complaints := b.Complaints(); len(complaints) > 0 {
		t.Error(complaints)
	}
}

var joinToken = regexp.MustCompile(`pst2\.[\w-]+`)

func addHost(s *site, c *cluster.Cluster, b *browser.Browser, viewer visitor) {
	t, root := s.t, s.t.TempDir()
	if page := viewer.post("/do/add-host", "role", "witness"); page.Status != http.StatusForbidden {
		t.Errorf("a viewer adds a host: %d", page.Status)
	}
	b.Click("Hosts")
	b.Click("Add host")
	b.Fill("Disks", filepath.Join(root, "disk"))
	b.Click("Create join command")
	b.SeeIn("#secret", "pstorage join pst2.")
	var address string
	b.Run("return location.href", &address)
	line := b.Text("#secret code")
	must(t, b.Err())
	token := joinToken.FindString(line)
	out, err := c.RunFrom(s.ctx, root, append(strings.Fields(line)[1:], "--dry-run")...)
	must(t, err)
	has(t, out, filepath.Join(root, "disk"))

	var shown string
	base, _, _ := strings.Cut(address, "/hosts")
	_, dialog, _ := strings.Cut(address, "done=")
	for _, again := range []string{address, base + "/tasks", base + "/tasks/" + dialog, base + "/events"} {
		b.Open(again)
		shown += b.Text("main")
	}
	has(t, shown, "created join token", "pstorage revoke-token")
	events := s.command("get-event")
	has(t, events, "join token was created with the roles", "by console user")
	if all := shown + events + c.Logs() + viewer.get(address).Body; strings.Contains(all, token[:30]) {
		t.Errorf("the token is shown again:\n%s", all)
	}
	has(t, s.command("revoke-token", token), "revoked")
}

func changeSetting(s *site, b *browser.Browser, viewer visitor) {
	b.Click("Settings")
	b.Click("Edit Rebuild delay")
	b.Fill("Value", "soon"+browser.Enter)
	b.SeeIn("form .notice", "must be a duration")
	b.SeeIn("h1", "Rebuild delay")
	b.Fill("Value", "10min")
	b.SeeIn("#line", "set-config mds.wd.offline_tout=10min")
	b.Click("Save")
	b.SeeIn("#notices", "mds.wd.offline_tout=10min")
	b.Click("Edit Automatic rebalancing")
	b.SeeIn("h1", "Automatic rebalancing")
	b.Press("off")
	b.Click("Save")
	b.SeeIn("#notices", "mds.wd.rebalance=0")
	must(s.t, b.Err())
	viewer.post("/do/set-parameter", "parameter", "mds.wd.offline_tout", "value", "1h")
	viewer.sees("/settings", "mds.wd.offline_tout 10 minutes modified 5 minutes")
}

func addDisk(s *site, b *browser.Browser) {
	b.Click("Disks")
	b.Click("Add disk")
	b.SeeIn("#line", "Run as root on")
	dir := filepath.Join(s.t.TempDir(), "new")
	b.Run("document.querySelector('#f-other').focus()", nil)
	b.Press(dir + browser.Tab + "1")
	b.SeeIn("#line", "disk add "+dir+" --tier 1")
	line := b.Text("#line code")
	must(s.t, b.Err())
	has(s.t, s.command(append(strings.Fields(line)[1:], "--dry-run")...), dir)
}

func findFailedDisk(s *site, b *browser.Browser, viewer visitor) {
	t := s.t
	b.Click("Overview")
	b.SeeIn(".headline", "has a failed disk")
	b.Click("Show the disk and the next step")
	b.SeeIn("#disks tbody tr", "failed")
	b.SeeIn("#rebuild", "Fully redundant: 0 of 1 chunk")
	b.SeeIn(".next .command", "disk replace 1027 DEVICE")
	if axe, err := os.ReadFile(axePath); err == nil { // the other audits have no failed disk, and report a missing axe-core
		for _, finding := range b.Audit(string(axe)) {
			t.Error(finding)
		}
	}
	b.Screen(390, 844, false)
	if width, _ := b.Size(); width > 390 {
		t.Errorf("the page is %d pixels wide", width)
	}
	must(t, b.Err())
	page := viewer.sees("/disks?q=failed", "disk replace 1027 DEVICE")
	if strings.Contains(page.Body, `href="/do/`) {
		t.Errorf("a viewer is offered an action:\n%s", page.Body)
	}
	b.Run("document.querySelector('#disks tbody th a').click()", nil)
	b.SeeIn("#service", "is out of service")
	b.SeeIn("#disks", "disk replace 1027 DEVICE")
	must(t, b.Err())
}
