//go:build e2e

package e2e

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
)

// When a disk is moved to another machine, or a machine is renamed, its chunk servers count as
// being on the new machine. No machine then keeps two copies of a chunk.
func TestCopiesMoveWhenAChunkServerStandsElsewhere(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Replicas: "2:1"})
	ctx := newContext(t)
	id := filepath.Join(c.Dir, "etc/pstorage/host_id")
	if err := os.WriteFile(id, []byte("alpha\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	// The first server restarts too. Otherwise it would reconnect at some point during the writes.
	for i, host := range []string{"auto", "beta", "gamma"} {
		if _, err := c.CS[i].Stop(); err != nil {
			t.Fatal(err)
		}
		p, err := c.Daemon(ctx, c.CS[i].Name, "csd", "-r", c.CSDir(i), "--host", host)
		if err != nil {
			t.Fatal(err)
		}
		c.CS[i] = p
	}
	command(t, c, "set-attr", "/", "failure-domain=host")
	command(t, c, "create", "v", "-s", "24M", "--chunk-size", "1M")
	model := expected.New(24*mib, 5)
	client := connect(t, c.NBD("v"))
	defer client.Close()
	if err := model.Run(client, 500, nil); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitWhole(ctx, time.Minute); err != nil {
		t.Fatal(err)
	}
	if f := fleetOf(t, c); f.CS[2].Replicas == f.Chunks.Total {
		t.Fatalf("all chunks are on the third server before: %+v", f)
	}
	whileChanging(t, model, client, func() {
		if err := os.WriteFile(id, []byte("beta\n"), 0o644); err != nil { // the first server is now on the same machine as the second
			t.Fatal(err)
		}
		awaitFleet(t, c, time.Minute, "each chunk has a copy on the third server", func(f fleet) bool {
			return f.Health == "healthy" && f.CS[2].Replicas == f.Chunks.Total
		})
	})
}

func TestADiskThatIsNotMountedIsAskedFor(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Replicas: "2:1"})
	ctx := newContext(t)
	dir := c.CSDir(0)
	if _, err := c.CS[0].Stop(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.Rename(dir, dir+".disk"), os.Mkdir(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	for _, line := range [][]string{{"csd", "-r", dir}, {"make-cs", "-r", dir}} {
		if _, err := c.Run(ctx, line...); err == nil || !strings.Contains(err.Error(), "check that its disk is mounted") || !strings.Contains(err.Error(), "1025") {
			t.Errorf("%s: %v", line[0], err)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("left in the mount point: %v, %v", left, err)
	}
	if err := errors.Join(os.Remove(dir), os.Rename(dir+".disk", dir)); err != nil {
		t.Fatal(err)
	}
	if err := c.StartCS(ctx, 0); err != nil {
		t.Fatal(err)
	}
	if err := c.WaitWhole(ctx, time.Minute); err != nil {
		t.Fatal(err)
	}
	c.CS[0].Kill()
	awaitFleet(t, c, time.Minute, "the server is away", func(f fleet) bool { return f.CS[0].Status != "active" })
	command(t, c, "rm-cs", "-f", "-y", "1025")
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
	command(t, c, "make-cs", "-r", dir)
}

// A chunk server's machine has a new address, and the old one is gone.
func TestAChunkServerFollowsItsMachinesAddress(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 1, Replicas: "1", Hosts: cluster.SeparateHosts("mds1", "cs1")})
	ctx := newContext(t)
	awaitActive := func(address string) {
		t.Helper()
		eventually.State(t, c, 30*time.Second, "active at "+address, func(state views.Status) bool {
			return state.CS[0].Status == "active" && strings.HasPrefix(state.CS[0].Address, address+":")
		})
	}
	if _, err := c.CS[0].Stop(); err != nil {
		t.Fatal(err)
	}
	if err := c.Host("cs1").Renumber("10.77.0.150"); err != nil {
		t.Fatal(err)
	}
	if err := c.StartCS(ctx, 0); err != nil {
		t.Fatal(err)
	}
	awaitActive("10.77.0.150")
	if err := c.Host("cs1").Renumber("10.77.0.151"); err != nil { // while it runs
		t.Fatal(err)
	}
	if _, err := c.CS[0].Wait(); err == nil || !strings.Contains(err.Error(), "must be restarted") {
		t.Errorf("a server whose host has another address: %v", err)
	}
	if err := c.StartCS(ctx, 0); err != nil {
		t.Fatal(err)
	}
	awaitActive("10.77.0.151")
	if _, err := c.CS[0].Stop(); err != nil {
		t.Fatal(err)
	}
	if err := c.Host("cs1").Renumber("10.77.0.151", "10.77.0.152"); err != nil {
		t.Fatal(err)
	}
	if err := c.StartCS(ctx, 0); err == nil || !strings.Contains(err.Error(), "-a HOST:PORT") {
		t.Fatalf("it is not clear which address is in the place of the old one: %v", err)
	}
	var err error
	for _, args := range [][]string{{"-a", "10.77.0.152:2520"}, nil} { // the second time without -a: the server remembers it
		if c.CS[0], err = c.Daemon(ctx, "cs1", "csd", append([]string{"-r", c.CSDir(0)}, args...)...); err != nil {
			t.Fatal(err)
		}
		awaitActive("10.77.0.152")
		if _, err := c.CS[0].Stop(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.StartCS(ctx, 0); err != nil {
		t.Fatal(err)
	}
}
