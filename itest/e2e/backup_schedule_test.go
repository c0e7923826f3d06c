//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/expected"
)

// In a closed cluster, targetd must use its host's certificate for the secrets and for the data.
func TestTargetdRunsScheduledBackups(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Closed: true})
	command(t, c, "create", "db", "-s", "16M", "--chunk-size", "1M")
	model, client := expected.New(16*mib, 1), connect(t, c.NBD("db"))
	defer client.Close()
	must(t, model.Run(client, 100, nil))

	repository, key := filepath.Join(t.TempDir(), "repository"), filepath.Join(t.TempDir(), "key")
	must(t, os.WriteFile(key, []byte("secret"), 0o600))
	command(t, c, "backup", "init", "--repo", repository, "--password-file", key)
	command(t, c, "backup", "repo", "add", "nas", "--repo", repository, "--password-file", key)
	command(t, c, "backup", "schedule", "set", "nightly", "/", "daily=7")
	command(t, c, "backup", "schedule", "run", "nightly")
	command(t, c, "backup", "restore", "db", "--to", "restored")
	restored := connect(t, c.NBD("restored"))
	defer restored.Close()
	must(t, model.Verify(restored))
}
