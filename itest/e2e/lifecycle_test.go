//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
)

// fleet is the part of stat's output about chunk servers.
type fleet struct {
	Health string
	Chunks struct{ Total, Healthy uint64 }
	CS     []member
}

// member is a chunk server in it.
type member struct {
	ID       uint32
	Status   string
	Replicas uint64
	PulledB  uint64 `json:"pulled_bytes"`
}

func fleetOf(t *testing.T, c *cluster.Cluster) (f fleet) {
	t.Helper()
	if err := json.Unmarshal([]byte(command(t, c, "stat", "--json")), &f); err != nil {
		t.Fatal(err)
	}
	return f
}

// awaitFleet repeats stat until good accepts its output.
func awaitFleet(t *testing.T, c *cluster.Cluster, limit time.Duration, what string, good func(fleet) bool) (f fleet) {
	t.Helper()
	eventually.Succeeds(t, limit, func() error {
		if f = fleetOf(t, c); !good(f) {
			return fmt.Errorf("%s: %+v", what, f)
		}
		return nil
	})
	return f
}

// whileChanging verifies and changes a volume while do runs.
func whileChanging(t *testing.T, model *expected.Volume, client *nbd.Client, do func()) {
	t.Helper()
	stop, done := make(chan struct{}), make(chan error, 1)
	go func() { done <- model.Run(client, 1<<30, stop) }()
	do()
	close(stop)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if err := model.Verify(client); err != nil {
		t.Fatal(err)
	}
}

func TestReleasedServerIsEmptiedUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 5})
	ctx := newContext(t)
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "1M")
	model := expected.New(64*mib, 7)
	client := connect(t, c.NBD("v"))
	defer client.Close()
	if err := model.Run(client, 1000, nil); err != nil {
		t.Fatal(err)
	}
	whileChanging(t, model, client, func() {
		if out := command(t, c, "rm-cs", "--wait", "1025"); !strings.Contains(out, "chunk server 1025 was dropped") {
			t.Errorf("rm-cs printed\n%s", out)
		}
	})
	f := awaitFleet(t, c, time.Minute, "all chunks healthy on the other four", func(f fleet) bool { return f.Health == "healthy" && f.CS[0].Status == "dropped" })
	if f.Chunks.Healthy != f.Chunks.Total || f.Chunks.Total == 0 {
		t.Errorf("chunks: %+v", f.Chunks)
	}
	awaitEnd(t, c.CS[0])
	if err := c.StartCS(ctx, 0); err == nil {
		awaitEnd(t, c.CS[0])
	}
	endsAsRemoved(t, c, "csd", "-r", c.CSDir(0))
	if _, err := c.Run(ctx, "rm-cs", "1025"); err == nil || !strings.Contains(err.Error(), "removed from the cluster") {
		t.Errorf("removed twice: %v", err)
	}
	if _, err := c.Run(ctx, "rm-cs", "1026", "1027"); err == nil || !strings.Contains(err.Error(), "needs 3 replicas") {
		t.Errorf("two of four were released: %v", err)
	}
}

// endsAsRemoved starts a removed server as its unit does, which goes by the exit code.
func endsAsRemoved(t *testing.T, c *cluster.Cluster, daemon ...string) {
	t.Helper()
	out, err := c.Run(newContext(t), append(daemon, "--removed-exit-code", "100")...)
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != 100 || !strings.Contains(out, "was removed from the cluster") {
		t.Errorf("%s of a removed server ended with: %v", daemon[0], err)
	}
}

// awaitEnd waits for a daemon that has to end by itself.
func awaitEnd(t *testing.T, p *cluster.Process) {
	t.Helper()
	eventually.Succeeds(t, 30*time.Second, func() error {
		if !p.Ended() {
			return errors.New("the daemon of a removed server goes on")
		}
		return nil
	})
}

func TestNewServerGetsItsShare(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Replicas: "2"})
	ctx := newContext(t)
	command(t, c, "create", "v", "-s", "96M", "--chunk-size", "1M")
	client := connect(t, c.NBD("v"))
	defer client.Close()
	for i := int64(32); i < 96; i++ { // the model has the data before that
		if err := client.Write(bytes.Repeat([]byte{byte(i)}, mib), i*mib); err != nil {
			t.Fatal(err)
		}
	}
	model := expected.New(32*mib, 9)
	if err := model.Run(client, 500, nil); err != nil {
		t.Fatal(err)
	}
	whileChanging(t, model, client, func() {
		if err := c.AddCS(ctx); err != nil {
			t.Fatal(err)
		}
		const share = 96 * 2 / 4
		awaitFleet(t, c, 90*time.Second, "the new server has about as much as the others", func(f fleet) bool {
			return f.CS[3].Replicas > share*7/10 && f.Health == "healthy"
		})
	})
}

// When a server comes back, only blocks that were written while it was away are copied to it.
func TestResyncMovesOnlyWhatDiffers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{})
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "4M")
	client := connect(t, c.NBD("v"))
	defer client.Close()
	data := make([]byte, mib)
	random := rand.New(rand.NewPCG(5, 8))
	refill := func() {
		for i := range data {
			data[i] = byte(random.Uint32())
		}
	}
	for i := range int64(64) {
		refill()
		if err := client.Write(data, i*mib); err != nil {
			t.Fatal(err)
		}
	}
	if err := client.Flush(); err != nil {
		t.Fatal(err)
	}
	c.CS[2].Kill()
	const writes, block = 300, 4096
	written := map[int64]bool{}
	for range writes {
		refill()
		at := random.Int64N(64*mib/block) * block
		if err := client.Write(data[:block], at); err != nil {
			t.Fatal(err)
		}
		written[at] = true
	}
	if err := c.StartCS(newContext(t), 2); err != nil {
		t.Fatal(err)
	}
	f := awaitFleet(t, c, time.Minute, "healthy", func(f fleet) bool {
		return f.Health == "healthy" && !slices.ContainsFunc(f.CS, func(m member) bool { return m.Status != "active" })
	})
	want := uint64(len(written)) * block
	f = awaitFleet(t, c, 10*time.Second, "what was moved is told", func(now fleet) bool { f = now; return f.CS[2].PulledB >= want })
	if moved := f.CS[2].PulledB; moved != want {
		t.Errorf("%d bytes were moved, %d had been written meanwhile", moved, want)
	}
	t.Logf("%d bytes written while it was away, %d moved of %d", want, f.CS[2].PulledB, 64*mib)
}
