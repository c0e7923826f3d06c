//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pstorage/cli/notify"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/discovery"
)

func TestEventsReachTheAdministratorsReceivers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 1, Closed: true})
	var posts atomic.Int32
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		posts.Add(1)
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer hook.Close()
	program, got := filepath.Join(c.Dir, "page"), filepath.Join(c.Dir, "got")
	must(t, os.WriteFile(program, []byte("#!/bin/sh\necho \"$PSTORAGE_TEXT\" >> \"$1\"\n"), 0o700))
	receivers := fmt.Sprintf("command warning %s %s\nwebhook info %s/hidden-token\n", program, got, hook.URL)
	must(t, os.WriteFile(filepath.Join(discovery.Paths(c.Dir, cluster.Name).Etc, notify.FileName), []byte(receivers), 0o600))
	says := func(read func() string, text string) {
		t.Helper()
		eventually.Succeeds(t, time.Minute, func() error {
			if out := read(); !strings.Contains(out, text) {
				return fmt.Errorf("%q is not in\n%s", text, out)
			}
			return nil
		})
	}

	// One receiver fails, and the other gets its events all the same.
	says(func() string { command(t, c, "set-attr", "/", "tier=0"); return command(t, c, "stat") },
		"Receiver webhook is not receiving events: the webhook returned HTTP status 502")
	if _, err := c.RunFrom(newContext(t), t.TempDir(), "stat"); err == nil {
		t.Fatal("a stranger is served")
	}
	const refused = "SEC WRN Host 127.0.0.1 was refused"
	says(func() string { text, _ := os.ReadFile(got); return string(text) }, cluster.Name+": "+refused)
	says(func() string {
		return command(t, c, "get-event", "--since", "1h", "--severity", "warning", "--system", "sec")
	}, refused)

	files := reportOf(t, c, []string{"hidden-token"})
	if posts.Load() == 0 || !strings.Contains(fmt.Sprint(files), "Chunk server 1025 was started") {
		t.Errorf("%d posts; the report has no events", posts.Load())
	}
}
