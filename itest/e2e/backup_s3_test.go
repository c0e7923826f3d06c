//go:build e2e

package e2e

import (
	"regexp"
	"testing"

	"pstorage/itest/harness/backups"
	"pstorage/itest/harness/cluster"
)

// The acceptance test backup-faults runs all scenarios.
func TestBackupsToARealS3Server(t *testing.T) {
	t.Parallel()
	need(t, "weed")
	ctx := newContext(t)
	site, err := backups.NewSite(ctx, binary, t.TempDir(), cluster.Options{Servers: 1})
	must(t, err)
	t.Cleanup(func() { must(t, site.Stop()) })
	_, err = site.Faults(ctx, regexp.MustCompile("^(flaky|append-only)$"), 4*mib, 1, func(line string) { t.Log(line) })
	must(t, err)
}
