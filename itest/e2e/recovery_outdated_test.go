//go:build e2e

package e2e

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
)

// fillAndFlush overwrites a volume of 1 MiB, and waits until it is closed.
func (b *runbook) fillAndFlush(volume string, value byte) {
	b.t.Helper()
	client := connect(b.t, b.NBD(volume))
	must(b.t, errors.Join(client.Write(bytes.Repeat([]byte{value}, mib), 0), client.Flush(), client.Close()))
	awaitClosed(b.t, b.Cluster, volume)
}

// readFilled returns the error of a read. Other data fails the test.
func (b *runbook) readFilled(export string, value byte) error {
	b.t.Helper()
	client := connect(b.t, b.NBD(export))
	defer client.Close()
	data := make([]byte, mib)
	err := client.Read(data, 0)
	if err == nil && bytes.Count(data, []byte{value}) != mib {
		b.t.Fatalf("%s is not filled with %d", export, value)
	}
	return err
}

func TestRunbookOutdatedReplicas(t *testing.T) {
	t.Parallel()
	b := &runbook{Cluster: newCluster(t, cluster.Options{}), t: t, ctx: newContext(t)}
	command(t, b.Cluster, "create", "v", "-s", "1M", "--chunk-size", "1M", "--replicas", "3:1")
	b.fillAndFlush("v", 1)
	command(t, b.Cluster, "snapshot", "create", "v", "--name", "before")
	b.fillAndFlush("v", 2)
	_, err := b.CS[0].Stop()
	must(t, err)
	b.fillAndFlush("v", 3)
	lost := []string{b.id(1), b.id(2)}
	b.lose(1)
	b.lose(2)
	must(t, b.StartCS(b.ctx, 0))
	b.stat("chunks with outdated replicas")

	plan := command(t, b.Cluster, "recover-outdated", "--dry-run", "/")
	file := regexp.MustCompile(`\(file (\d+)\)`).FindStringSubmatch(plan)
	if file == nil || !strings.Contains(plan, "complete for snapshot before") {
		t.Fatalf("the plan is %q", plan)
	}
	_, err = b.CS[0].Stop()
	must(t, err)
	image := filepath.Join(t.TempDir(), "v.raw")
	command(t, b.Cluster, "cs-export", b.CSDir(0), file[1], image)
	if data, err := os.ReadFile(image); err != nil || bytes.Count(data, []byte{2}) != mib {
		t.Errorf("the export lacks the older data: %v", err)
	}
	must(t, b.StartCS(b.ctx, 0))

	command(t, b.Cluster, "rm-cs", "-f", "-y", lost[0], lost[1])
	must(t, b.readFilled("v@before", 1))
	if b.readFilled("v", 2) == nil {
		t.Fatal("older data is served without a choice")
	}
	must(t, eventually.Poll(b.ctx, eventually.Adaptive, func() error { // the front end closes the volume later
		_, err := b.Run(b.ctx, "recover-outdated", "v", "-y")
		return err
	}))
	must(t, b.readFilled("v", 2))
}
