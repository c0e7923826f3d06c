//go:build e2e

package console

import (
	"errors"
	"os"
	"strings"
	"testing"

	"pstorage/itest/harness/browser"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

func TestHostsAreMaintainedAndRemovedInChromium(t *testing.T) {
	t.Parallel()
	if os.Getuid() != 0 {
		t.Skip("hosts with names of their own need root")
	}
	s, c := startCluster(t, cluster.Options{Servers: 2, Replicas: "1"})
	b, err := browser.Start(s.ctx, t.TempDir(), true)
	if errors.Is(err, browser.ErrMissing) {
		t.Skip(err)
	}
	must(t, err)
	defer b.Close()
	joinHost(s, c, "h1")
	joinHost(s, c, "h2")
	b.Open(strings.TrimSpace(s.command("console", "link")))
	b.Click("Hosts")
	b.SeeIn("#racks", "h2")
	b.Click("Add disk")
	b.SeeIn("h1", "Add a disk")
	b.Run("document.querySelector('#f-host').value = 'h2'", nil)
	b.Click("Continue")
	b.SeeIn("#line", "Run as root on h2")
	b.Click("Hosts")
	b.SeeIn("#racks", "h1")
	b.Run("document.querySelector('a.host[href$=h1]').click()", nil)
	b.SeeIn("#daemons", "targetd")
	b.Click("Start maintenance")
	b.SeeIn("#line", "host maintenance h1 on")
	b.Click("Start maintenance")
	b.SeeIn("h1", "maintenance")
	b.SeeIn("#service", "can be shut down")
	has(t, s.command("host", "list"), "maintenance")
	b.Click("End maintenance")
	b.SeeIn("#line", "host maintenance h1 off")
	b.Click("End maintenance")
	b.SeeIn("h1", "up")

	b.Click("Remove host")
	b.SeeIn("#line", "host remove h1")
	b.Click("Remove")
	b.See("Remove host h1 permanently?")
	has(t, s.command("shaman", "stat"), "h1")
	b.Click("Confirm")
	b.SeeIn("#notices", "started the removal of host h1")
	eventually.Succeeds(t, patience, func() error {
		if out := s.command("shaman", "stat"); strings.Contains(out, "h1") {
			return errors.New(out)
		}
		return nil
	})

	c.CS[1].Kill()
	b.SeeIn("#racks", "down")
	b.Run("document.querySelector('a.host li.bad').closest('a').click()", nil)
	b.SeeIn("#servers", "down")
	must(t, b.Err())
}
