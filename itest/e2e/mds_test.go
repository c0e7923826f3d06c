//go:build e2e

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
	"pstorage/itest/harness/nbd"
	"pstorage/itest/harness/ports"
)

// load writes to a volume and reads it back until end is called.
type load struct {
	t      *testing.T
	model  *expected.Volume
	client *nbd.Client
	stop   chan struct{}
	failed chan error
}

func startLoad(t *testing.T, c *cluster.Cluster) *load {
	t.Helper()
	command(t, c, "create", "v", "-s", "64M", "--chunk-size", "1M")
	l := &load{t: t, model: expected.New(48*mib, 31), client: connect(t, c.NBD("v")), stop: make(chan struct{}), failed: make(chan error, 1)}
	t.Cleanup(func() { _ = l.client.Close() })
	go func() { l.failed <- l.model.Run(l.client, 1<<30, l.stop) }()
	return l
}

// end checks that no request has failed, and that the volume has all data.
func (l *load) end() {
	l.t.Helper()
	close(l.stop)
	if err := <-l.failed; err != nil {
		l.t.Fatalf("after %d writes: %v", l.model.Writes, err)
	}
	if err := l.model.Verify(l.client); err != nil {
		l.t.Fatal(err)
	}
	l.t.Logf("%d writes, %d MiB", l.model.Writes, l.model.Bytes/mib)
}

// goesOn waits until requests that were sent after the call are answered. To that end it sends a
// flush, which waits for all requests before it.
func (l *load) goesOn(c *cluster.Cluster) {
	l.t.Helper()
	client := connect(l.t, c.NBD("v"))
	defer client.Close()
	if err := client.Write(make([]byte, 4096), 50*mib); err != nil { // beyond the part that the model has
		l.t.Fatal(err)
	}
}

// leading returns the index of the leader.
func leading(t *testing.T, ctx context.Context, c *cluster.Cluster) int {
	t.Helper()
	i, err := c.LeadingMDS(ctx)
	if err != nil {
		t.Fatal(err)
	}
	return i
}

func TestKilledLeaderStopsNoWriter(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{MDS: 3})
	ctx := newContext(t)
	l := startLoad(t, c)
	for range fullOrShort(3, 1) {
		leader := leading(t, ctx, c)
		c.MDS[leader].Kill()
		began := time.Now()
		l.goesOn(c)
		command(t, c, "set-attr", "v", "tier=1") // the metadata can be changed again
		t.Logf("another leads, seen from a command, after %v", time.Since(began).Round(10*time.Millisecond))
		must(t, c.StartMDS(ctx, leader))
		must(t, c.AwaitMDS(ctx, 3))
	}
	l.end()
	out := command(t, c, "list-services", "-M")
	if strings.Count(out, "avail") != 3 || !strings.HasPrefix(out, "  MDSID STATUS") || strings.Count(out, "\nM ") != 1 {
		t.Errorf("list-services -M printed\n%s", out)
	}
}

// A stopped leader answers nothing, while its connections stay open.
func TestStoppedLeaderStopsNoWriter(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{MDS: 3})
	ctx := newContext(t)
	l := startLoad(t, c)
	old := leading(t, ctx, c)
	must(t, c.MDS[old].Pause())
	began := time.Now()
	defer func() { _ = c.MDS[old].Signal(syscall.SIGCONT) }()
	l.goesOn(c)
	command(t, c, "create", "w", "-s", "1M")
	t.Logf("another leads, seen from a command, after %v", time.Since(began).Round(10*time.Millisecond))
	must(t, c.WaitWhole(ctx, time.Minute)) // the chunk servers have found the new member, too
	t.Logf("all chunk servers are attached to it after %v", time.Since(began).Round(10*time.Millisecond))
	must(t, c.MDS[old].Signal(syscall.SIGCONT))
	must(t, c.AwaitMDS(ctx, 3))
	if now := leading(t, ctx, c); now == old {
		t.Error("the one that was stopped leads")
	}
	l.end()
}

func TestMetadataServersAreReplacedUnderLoad(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{MDS: 3})
	ctx := newContext(t)
	l := startLoad(t, c)
	// Replace all members one after the other, the leader too.
	for i := range 3 {
		must(t, c.AddMDS(ctx))
		must(t, c.AwaitMDS(ctx, 4))
		command(t, c, "rm-mds", itoa(int64(i+1)), "-y")
		if _, err := c.MDS[i].Wait(); err == nil || !strings.Contains(err.Error(), "was removed from the cluster") {
			t.Fatalf("metadata server %d, which was removed, ended with: %v", i+1, err)
		}
		must(t, c.AwaitMDS(ctx, 3))
	}
	// None of the members that the clients were started with is left.
	leader := leading(t, ctx, c)
	c.MDS[leader].Kill()
	l.goesOn(c)
	must(t, c.StartMDS(ctx, leader))
	if err := c.StartMDS(ctx, 0); err == nil || !strings.Contains(err.Error(), "was removed from the cluster") {
		t.Errorf("metadata server 1, which was removed, starts with: %v", err)
	}
	endsAsRemoved(t, c, "mdsd", "-r", c.MDSDir(0))
	l.end()
}

func TestAllMetadataServersRestartInAnyOrder(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{MDS: 3})
	ctx := newContext(t)
	l := startLoad(t, c)
	for _, order := range [][]int{{0, 1, 2}, {2, 0, 1}, {1, 2, 0}}[:fullOrShort(3, 1)] {
		for _, i := range order { // one after the other, in order
			if _, err := c.MDS[i].Stop(); err != nil {
				t.Error(err)
			}
			must(t, c.StartMDS(ctx, i))
		}
		for i := range c.MDS { // all together
			c.MDS[i].Kill()
		}
		for _, i := range order {
			must(t, c.StartMDS(ctx, i))
		}
		l.goesOn(c)
		must(t, c.AwaitMDS(ctx, 3))
	}
	l.end()
}

func TestJoiningTakesThePassword(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	good, bad := filepath.Join(dir, "good"), filepath.Join(dir, "bad")
	for path, word := range map[string]string{good: "secret", bad: "guess"} {
		if err := os.WriteFile(path, []byte(word+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := &cluster.Cluster{Dir: dir, Binary: binary}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	make := func(n string, args ...string) (string, error) {
		return c.Run(newContext(t), append([]string{"make-mds", "-r", filepath.Join(dir, "mds"+n), "-a", "127.0.0.1:" + freePort(t)}, args...)...)
	}
	if _, err := make("1", "-I", "--password-file", good); err != nil {
		t.Fatal(err)
	}
	c.MDS = append(c.MDS, nil)
	must(t, c.StartMDS(newContext(t), 0))
	for why, args := range map[string][]string{"wrong password": {"--password-file", bad}, "requires a password": nil} {
		if out, err := make("2", args...); err == nil || !strings.Contains(out, why) {
			t.Errorf("%v: %s", err, out)
		}
	}
	if out, err := make("2", "--password-file", good); err != nil || !strings.Contains(out, "metadata server 2 of cluster") {
		t.Fatalf("%v: %s", err, out)
	}
	if got := invoke(t, dir, "-c", cluster.Name, "rm-mds", "2"); got.code != 5 {
		t.Errorf("unconfirmed removal: exit %d, %s", got.code, got.err)
	}
	if got := invoke(t, dir, "-c", cluster.Name, "rm-mds", "7", "-y"); got.code != 3 {
		t.Errorf("removal of nobody: exit %d, %s", got.code, got.err)
	}
	command(t, c, "rm-mds", "2", "-y")
	if got := invoke(t, dir, "-c", cluster.Name, "rm-mds", "1", "-y", "-f"); got.code != 5 || !strings.Contains(got.err, "the last metadata server") {
		t.Errorf("removal of the last: exit %d, %s", got.code, got.err)
	}
}

func freePort(t *testing.T) string {
	t.Helper()
	n, err := ports.Free()
	if err != nil {
		t.Fatal(err)
	}
	return itoa(int64(n))
}

func TestOneMetadataServerGoesOnWhenTwoAreLost(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{MDS: 3})
	ctx := newContext(t)
	l := startLoad(t, c)
	l.goesOn(c)
	l.end()
	type state struct {
		Raft  struct{ Last_index, Last_term uint64 }
		Files []struct{ Path string }
	}
	dump := func(i int) (s state) {
		if err := json.Unmarshal([]byte(command(t, c, "mds-dump", c.MDSDir(i), "--chunks", "--json")), &s); err != nil {
			t.Fatal(err)
		}
		return s
	}
	if s := dump(leading(t, ctx, c)); !slices.ContainsFunc(s.Files, func(f struct{ Path string }) bool { return f.Path == "/v" }) {
		t.Errorf("the folder of a server that runs is shown as %+v", s)
	}
	c.MDS[0].Kill()
	if got := invoke(t, c.Dir, "-c", cluster.Name, "mds-recover", "-r", c.MDSDir(0), "-y"); got.code != 5 ||
		!strings.Contains(got.err, "other metadata servers are still running") {
		t.Fatalf("recovery beside a majority: exit %d, %s", got.code, got.err)
	}
	best := 0
	for i := range c.MDS {
		c.MDS[i].Kill()
		if s, b := dump(i), dump(best); s.Raft.Last_term > b.Raft.Last_term || s.Raft.Last_term == b.Raft.Last_term && s.Raft.Last_index > b.Raft.Last_index {
			best = i
		}
	}
	if got := invoke(t, c.Dir, "-c", cluster.Name, "mds-recover", "-r", c.MDSDir(best)); got.code != 5 {
		t.Fatalf("unconfirmed recovery: exit %d, %s", got.code, got.err)
	}
	command(t, c, "mds-recover", "-r", c.MDSDir(best), "-y")
	must(t, c.StartMDS(ctx, best))
	must(t, c.AwaitMDS(ctx, 1))
	acceptRecovery(t, c)
	awaitHealthy(t, c)
	if err := l.model.Run(l.client, 500, nil); err != nil {
		t.Fatal(err)
	}
	must(t, c.AddMDS(ctx))
	must(t, c.AddMDS(ctx))
	must(t, c.AwaitMDS(ctx, 3))
	if err := l.model.Verify(l.client); err != nil {
		t.Fatal(err)
	}
}

// Chunk servers know of versions and epochs that the remaining metadata server does not know. That
// server also does not know that one chunk server was dropped, and lacks later writes. The dropped
// server may return before the recovery or after it. The volume has also grown, and has more chunks
// than the metadata say.
func TestVolumesGoOnWithAMetadataServerThatWasBehind(t *testing.T) {
	t.Parallel()
	t.Run("rebuilt before", func(t *testing.T) { recoverBehind(t, false, false) })
	t.Run("dropped until then", func(t *testing.T) { recoverBehind(t, true, false) })
	t.Run("dropped, and there before the others", func(t *testing.T) { recoverBehind(t, true, true) })
}

func recoverBehind(t *testing.T, late, first bool) {
	c := newCluster(t, cluster.Options{MDS: 3})
	ctx := newContext(t)
	command(t, c, "create", "v", "-s", "8M", "--chunk-size", "1M")
	client := connect(t, c.NBD("v"))
	data := bytes.Repeat([]byte("old"), 1<<20)
	must(t, errors.Join(client.Write(data, 0), client.Flush()))
	client.Close()
	for _, p := range []*cluster.Process{c.Targets, c.CS[0]} { // in this order: only the lost metadata changes say that this replica lacks something
		_, err := p.Stop()
		must(t, err)
	}
	behind := (leading(t, ctx, c) + 1) % 3
	c.MDS[behind].Kill()
	command(t, c, "resize", "v", "-s", "16M")
	command(t, c, "create", "w", "-s", "32M", "--chunk-size", "4M")
	must(t, c.StartTargets(ctx))
	client = connect(t, c.NBD("v"))
	copy(data, bytes.Repeat([]byte("new"), 1<<20))
	must(t, errors.Join(client.Write(data, 0), client.Write(data, 5*mib), client.Write(data, 13*mib), client.Flush()))
	client.Close()
	client = connect(t, c.NBD("w"))
	must(t, errors.Join(client.Write(data, 6*mib), client.Flush()))
	client.Close()
	if !late {
		must(t, c.StartCS(ctx, 0))
		must(t, c.WaitWhole(ctx, time.Minute))
	}
	for range 2 { // each has the volume with another epoch
		c.Targets.Kill()
		must(t, c.StartTargets(ctx))
		client = connect(t, c.NBD("v"))
		must(t, errors.Join(client.Write(data, 0), client.Flush()))
		client.Close()
	}
	c.Targets.Kill()
	for i := range c.MDS {
		if i != behind {
			c.MDS[i].Kill()
		}
	}
	if first {
		c.CS[1].Kill()
		c.CS[2].Kill()
	}
	command(t, c, "mds-recover", "-r", c.MDSDir(behind), "-y")
	must(t, errors.Join(c.StartMDS(ctx, behind), c.AwaitMDS(ctx, 1)))
	if late {
		must(t, c.StartCS(ctx, 0))
	}
	if first { // its replica is old, and must not be served
		must(t, c.StartTargets(ctx))
		if err := knock(c.NBD("v")); err == nil {
			t.Error("the volume is served before all chunk servers have said what they have")
		}
		if s := command(t, c, "stat"); !strings.Contains(s, "Recovered: ") {
			t.Errorf("nothing tells why:\n%s", s)
		}
		must(t, errors.Join(c.StartCS(ctx, 1), c.StartCS(ctx, 2)))
	} else {
		must(t, c.WaitWhole(ctx, time.Minute))
		must(t, c.StartTargets(ctx))
	}
	client = connect(t, c.NBD("v"))
	defer client.Close()
	have := make([]byte, len(data))
	stuck := time.AfterFunc(20*time.Second, func() { _ = client.Close() })
	defer stuck.Stop()
	for i := range 18 { // so many that each replica is most likely read
		at := []int64{0, 5 * mib, 13 * mib}[i%3]
		must(t, client.Read(have, at))
		if !bytes.Equal(have, data) {
			t.Fatalf("other data than were written at %d", at)
		}
	}
	must(t, client.Write(data, 9*mib))
	name := regexp.MustCompile(`recovered-\d+`).FindString(command(t, c, "ls"))
	other := connect(t, c.NBD(name))
	defer other.Close()
	if must(t, other.Read(have, 6*mib)); !bytes.Equal(have, data) {
		t.Fatalf("%s has other data than were written", name)
	}
}

// TestSnapshotsThatTheMetadataLackHideNothing: writes since a snapshot go to layers that an older
// copy of the metadata does not know. They must not be lost with a recovery from that copy.
func TestSnapshotsThatTheMetadataLackHideNothing(t *testing.T) {
	t.Parallel()
	for _, held := range []bool{false, true} {
		t.Run(fmt.Sprintf("held %v", held), func(t *testing.T) { recoverFromBeforeASnapshot(t, held) })
	}
}

func recoverFromBeforeASnapshot(t *testing.T, held bool) {
	c := newCluster(t, cluster.Options{})
	ctx := newContext(t)
	command(t, c, "create", "v", "-s", "8M", "--chunk-size", "1M")
	data := make([]byte, 8*mib)
	fill := func(client *nbd.Client, from, to int, with byte) {
		t.Helper()
		copy(data[from:to], bytes.Repeat([]byte{with}, to-from))
		must(t, errors.Join(client.Write(data[from:to], int64(from)), client.Flush()))
	}
	client := connect(t, c.NBD("v"))
	fill(client, 0, len(data), 1)
	if !held {
		client.Close()
		_, err := c.Targets.Stop()
		must(t, err)
	}
	c.MDS[0].Kill()
	before := c.MDSDir(0) + ".before"
	must(t, exec.Command("cp", "-a", c.MDSDir(0), before).Run())
	must(t, errors.Join(c.StartMDS(ctx, 0), c.AwaitMDS(ctx, 1)))
	if !held {
		must(t, c.StartTargets(ctx))
		client = connect(t, c.NBD("v"))
	}
	for i := range 2 {
		command(t, c, "snapshot", "create", "v")
		fill(client, i*mib, 4*mib, byte(2+i))
	}
	client.Close()
	c.Targets.Kill()
	c.MDS[0].Kill()
	must(t, errors.Join(os.RemoveAll(c.MDSDir(0)), os.Rename(before, c.MDSDir(0))))
	command(t, c, "mds-recover", "-r", c.MDSDir(0), "-y")
	must(t, errors.Join(c.StartMDS(ctx, 0), c.AwaitMDS(ctx, 1), c.WaitWhole(ctx, time.Minute), c.StartTargets(ctx)))
	client = connect(t, c.NBD("v"))
	defer client.Close()
	have := make([]byte, len(data))
	for range 2 {
		must(t, client.Read(have, 0))
		if !bytes.Equal(have, data) {
			t.Fatal("other data than were written")
		}
		fill(client, 3*mib, 5*mib, 4)
	}
}

// acceptRecovery checks that the volumes are doubtful after mds-recover, and accepts them.
func acceptRecovery(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	eventually.State(t, c, time.Minute, "not verified", func(s views.Status) bool { return !s.Verifying })
	eventually.Succeeds(t, time.Minute, func() error { // a volume is listed as degraded while it lacks a replica
		if list := command(t, c, "ls"); !strings.Contains(list, "doubtful") {
			return fmt.Errorf("no volume is doubtful:\n%s", list)
		}
		return nil
	})
	command(t, c, "accept-recovery", "-y")
}

func knock(uri string) error {
	c, err := nbd.Connect(uri)
	if err == nil {
		err = c.Read(make([]byte, 4096), 0)
		_ = c.Close()
	}
	return err
}
