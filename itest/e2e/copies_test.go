//go:build e2e

package e2e

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/expected"
)

// copyFolder copies a folder, as an administrator does or the cloning of a machine.
func copyFolder(t *testing.T, from, to string) {
	t.Helper()
	if out, err := exec.Command("cp", "-a", "--sparse=always", from, to).CombinedOutput(); err != nil {
		t.Fatalf("cp: %v: %s", err, out)
	}
}

// awaitCS repeats stat until good accepts the entry of chunk server i, counted from 0.
func awaitCS(t *testing.T, c *cluster.Cluster, i int, what string, good func(views.CS) bool) {
	t.Helper()
	eventually.State(t, c, 30*time.Second, what, func(s views.Status) bool { return good(s.CS[i]) })
}

// The copy that is started first is the chunk server. The metadata servers refuse the other one,
// which changes nothing, and report it.
func TestACopyOfAChunkServerIsRefused(t *testing.T) {
	t.Parallel()
	for _, first := range []string{"original", "copy"} {
		t.Run(first+" first", func(t *testing.T) {
			c := newCluster(t, cluster.Options{Replicas: "3:2"})
			ctx := newContext(t)
			command(t, c, "create", "v", "-s", "32M", "--chunk-size", "1M")
			model := expected.New(32*mib, 3)
			client := connect(t, c.NBD("v"))
			defer client.Close()
			if err := model.Run(client, 500, nil); err != nil {
				t.Fatal(err)
			}
			if _, err := c.CS[0].Stop(); err != nil {
				t.Fatal(err)
			}
			folder := filepath.Join(t.TempDir(), "copy")
			copyFolder(t, c.CSDir(0), folder)
			startCopy := func() *cluster.Process {
				p, err := c.Daemon(ctx, "copy", "csd", "-r", folder)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { p.Kill() })
				return p
			}
			start := func() {
				if err := c.StartCS(ctx, 0); err != nil {
					t.Fatal(err)
				}
			}
			isActive := func(s views.CS) bool { return s.Status == "active" }
			refused := folder
			var twin *cluster.Process
			if first == "original" {
				start()
				awaitCS(t, c, 0, "the original is up", isActive)
				twin = startCopy()
			} else {
				twin, refused = startCopy(), c.CSDir(0)
				awaitCS(t, c, 0, "the copy is up", isActive)
				start()
			}
			whileChanging(t, model, client, func() {
				awaitCS(t, c, 0, "stat names the duplicate", func(s views.CS) bool {
					return isActive(s) && len(s.Duplicates) == 1 && s.Duplicates[0].Folder == refused && s.Folder != refused
				})
			})
			if out := command(t, c, "stat"); !strings.Contains(out, refused) {
				t.Errorf("stat does not say which folder is the copy:\n%s", out)
			}
			if out := command(t, c, "stat", "--json"); !strings.Contains(out, `"chunk-server-copied"`) {
				t.Errorf("stat has no condition for the copy:\n%s", out)
			}
			for _, p := range []*cluster.Process{twin, c.CS[0]} {
				text, err := os.ReadFile(p.Log())
				if err != nil || !strings.Contains(string(text), "copy of this chunk server's directory") && !strings.Contains(string(text), "directory is a copy") {
					t.Errorf("%s has not logged it: %v\n%s", p.Name, err, text)
				}
			}
			if first == "original" {
				twin.Kill()
			}
			if err := c.WaitWhole(ctx, time.Minute); err != nil {
				t.Error(err)
			}
		})
	}
}

// A backup of a chunk server's folder lacks later writes, so the metadata servers refuse it. When
// the administrator confirms that there is no newer copy, the chunk server gets the missing data
// from others.
func TestARestoredChunkServerServesNothingOld(t *testing.T) {
	t.Parallel()
	t.Run("copied while it was stopped", func(t *testing.T) { restoredServesNothingOld(t, false) })
	t.Run("copied while it ran", func(t *testing.T) { restoredServesNothingOld(t, true) })
}

// restoredServesNothingOld restores a folder that was copied while the server was stopped or, like
// a snapshot of a machine, at one moment while it ran.
func restoredServesNothingOld(t *testing.T, running bool) {
	c := newCluster(t, cluster.Options{Replicas: "2:1"})
	ctx := newContext(t)
	command(t, c, "create", "v", "-s", "32M", "--chunk-size", "1M")
	model := expected.New(32*mib, 3)
	client := connect(t, c.NBD("v"))
	defer client.Close()
	run := func() {
		if err := model.Run(client, 500, nil); err != nil {
			t.Fatal(err)
		}
	}
	stop := func() {
		if _, err := c.CS[0].Stop(); err != nil {
			t.Fatal(err)
		}
	}
	start := func() {
		if err := c.StartCS(ctx, 0); err != nil {
			t.Fatal(err)
		}
	}
	run()
	backup := filepath.Join(t.TempDir(), "backup")
	if running {
		if err := c.CS[0].Pause(); err != nil {
			t.Fatal(err)
		}
		copyFolder(t, c.CSDir(0), backup)
		if err := c.CS[0].Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
	} else {
		stop()
		copyFolder(t, c.CSDir(0), backup)
		start()
	}
	if err := c.WaitWhole(ctx, time.Minute); err != nil {
		t.Fatal(err)
	}
	untilReported(t, c, 0, run)
	c.CS[0].Kill()
	if err := os.RemoveAll(c.CSDir(0)); err != nil {
		t.Fatal(err)
	}
	copyFolder(t, backup, c.CSDir(0))
	start()
	awaitCS(t, c, 0, "the old copy is refused", func(s views.CS) bool { return s.Status != "active" && len(s.Duplicates) == 1 })
	if out := command(t, c, "stat"); !strings.Contains(out, "cs-recover") {
		t.Errorf("stat does not say what to do:\n%s", out)
	}
	if err := model.Verify(client); err != nil {
		t.Fatal(err)
	}
	stop()
	if out := command(t, c, "cs-recover", "-y", "-r", c.CSDir(0)); !strings.Contains(out, "start it:") {
		t.Errorf("cs-recover says %s", out)
	}
	start()
	whileChanging(t, model, client, func() { // the front end also uses it again
		if err := c.WaitWhole(ctx, time.Minute); err != nil {
			t.Error(err)
		}
	})
	c.CS[1].Kill() // chunks that only it and the restored server have are then read from the restored one
	if err := model.Verify(client); err != nil {
		t.Fatal(err)
	}
}

// untilReported writes until the metadata servers have learned of a write that was made after the
// call. The first heartbeats may still report earlier writes, or those that were in flight.
func untilReported(t *testing.T, c *cluster.Cluster, i int, write func()) {
	t.Helper()
	told := uint64(0)
	for heartbeats := 0; heartbeats < 4; {
		write()
		state, err := c.State(newContext(t))
		if err != nil {
			t.Fatal(err)
		}
		if now := state.CS[i].Writes; now != told {
			told, heartbeats = now, heartbeats+1
		}
	}
}

// Some chunks exist only in the old copy. It is served only if the administrator accepts that.
func TestWhatOnlyAnOldCopyHasIsServedWhenThatIsAccepted(t *testing.T) {
	t.Parallel()
	c := newCluster(t, cluster.Options{Servers: 1, Replicas: "1"})
	ctx := newContext(t)
	command(t, c, "create", "v", "-s", "4M", "--chunk-size", "1M")
	write := func(fill byte) {
		t.Helper()
		client := connect(t, c.NBD("v"))
		defer client.Close()
		for i := range int64(4) {
			if err := client.Write(bytes.Repeat([]byte{fill}, mib), i*mib); err != nil {
				t.Fatal(err)
			}
		}
		if err := client.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	restart := func() {
		t.Helper()
		if err := c.StartCS(ctx, 0); err != nil {
			t.Fatal(err)
		}
	}
	write(1)
	if _, err := c.CS[0].Stop(); err != nil {
		t.Fatal(err)
	}
	backup := filepath.Join(t.TempDir(), "backup")
	copyFolder(t, c.CSDir(0), backup)
	restart()
	if err := c.WaitWhole(ctx, time.Minute); err != nil {
		t.Fatal(err)
	}
	write(2)
	c.CS[0].Kill()
	if err := os.RemoveAll(c.CSDir(0)); err != nil {
		t.Fatal(err)
	}
	copyFolder(t, backup, c.CSDir(0))
	for _, believe := range []bool{false, true} {
		args := []string{"cs-recover", "-r", c.CSDir(0)}
		if believe {
			args = append(args, "--believe-files")
		}
		if _, err := c.Run(ctx, args...); err == nil || !strings.Contains(err.Error(), "including 4 with no other replica") {
			t.Errorf("it does not say what depends on it: %v", err)
		}
		command(t, c, append(args, "-y")...)
		restart()
		awaitCS(t, c, 0, "the copy is let in", func(s views.CS) bool { return s.Status == "active" })
		if believe {
			break
		}
		awaitFleet(t, c, 30*time.Second, "stat says that nothing can be read", func(f fleet) bool { return f.Health == "failure" })
		if _, err := c.CS[0].Stop(); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.WaitWhole(ctx, time.Minute); err != nil {
		t.Fatal(err)
	}
	client := connect(t, c.NBD("v"))
	defer client.Close()
	data := make([]byte, mib)
	if err := client.Read(data, mib); err != nil || data[0] != 1 || data[mib-1] != 1 {
		t.Errorf("%d, %v: not what is in the copy", data[0], err)
	}
}
