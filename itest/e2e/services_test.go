//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/itest/harness/cluster"
	"pstorage/itest/harness/eventually"
	"pstorage/itest/harness/ports"
)

// occupy listens at a port that no other test takes when it is freed.
func occupy(t *testing.T) (l net.Listener, port string) {
	t.Helper()
	n, err := ports.Free()
	must(t, err)
	l, err = net.Listen("tcp", fmt.Sprint("127.0.0.1:", n))
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	return l, fmt.Sprint(n)
}

// awaitDown waits until exactly these services, in alphabetical order, are reported.
func awaitDown(t *testing.T, c eventually.Stater, want ...string) {
	t.Helper()
	eventually.Succeeds(t, time.Minute, func() error {
		s, err := c.State(t.Context())
		var down []string
		for _, found := range s.Conditions {
			for _, object := range found.Objects {
				if _, name, _ := strings.Cut(object, ":"); found.Condition == "service-down" {
					down = append(down, name)
				}
			}
		}
		if slices.Sort(down); err != nil || !slices.Equal(down, want) {
			return fmt.Errorf("want %q down: %v, %v", want, s.Conditions, err)
		}
		return nil
	})
}

// obstruct puts a directory in the place of a socket.
func obstruct(t *testing.T, path string) {
	must(t, os.RemoveAll(path))
	must(t, os.MkdirAll(filepath.Join(path, "x"), 0o700))
}

// The name is short, because it is part of the paths of the sockets.
func TestServicesAreRetried(t *testing.T) {
	t.Parallel()
	console, _ := occupy(t)
	mirror, _ := occupy(t)
	forwarding, port := occupy(t)
	c := newCluster(t, cluster.Options{Servers: 1, Closed: true, Targets: []string{"--forward-port", port}})
	ctx := newContext(t)
	command(t, c, "create", "v", "-s", "8M")
	var export struct{ Socket string }
	must(t, json.Unmarshal([]byte(command(t, c, "vhost", "export", "v", "--json")), &export))
	command(t, c, "mirror", "invite", "west", "--address", mirror.Addr().String())
	sockets, err := filepath.Glob(filepath.Join(c.Dir, "run/pstorage/*/nbd.sock"))
	must(t, err)
	sockets = append(sockets, export.Socket)

	c.Targets.Kill()
	for _, path := range sockets {
		obstruct(t, path)
	}
	c.MDS[0].Kill()
	c.MDS[0], err = c.Daemon(ctx, c.MDS[0].Name, "mdsd", "-r", c.MDSDir(0), "--console", console.Addr().String())
	must(t, err)
	must(t, c.StartTargets(ctx))
	awaitDown(t, c, "console", "forwarding", "mirror", "nbd-socket", "vhost")

	for _, l := range []net.Listener{console, mirror, forwarding} {
		must(t, l.Close())
	}
	for _, path := range sockets {
		must(t, os.RemoveAll(path))
	}
	awaitDown(t, c)
	for _, at := range [][2]string{{"tcp", console.Addr().String()}, {"tcp", mirror.Addr().String()}, {"tcp", forwarding.Addr().String()},
		{"unix", sockets[0]}, {"unix", sockets[1]}} {
		conn, err := net.Dial(at[0], at[1])
		must(t, err)
		must(t, conn.Close())
	}
}

func TestServicesThatNeedARestartAreReportedUntilThen(t *testing.T) {
	t.Parallel()
	cacheDir := filepath.Join(t.TempDir(), "ssd")
	must(t, os.WriteFile(cacheDir, nil, 0o600))
	c := newCluster(t, cluster.Options{Servers: 1, Targets: []string{"-C", filepath.Join(cacheDir, "cache"), "-R", "8"}})
	ctx := newContext(t)
	c.MDS[0].Kill()
	var err error
	c.MDS[0], err = c.Daemon(ctx, c.MDS[0].Name, "mdsd", "-r", c.MDSDir(0), "--console=", "--zeroconf") // loopback has no multicast
	must(t, err)
	awaitDown(t, c, "read-cache", "zeroconf")

	c.MDS[0].Kill()
	c.Targets.Kill()
	must(t, os.Remove(cacheDir))
	must(t, os.Mkdir(cacheDir, 0o700))
	must(t, c.StartMDS(ctx, 0))
	must(t, c.StartTargets(ctx))
	eventually.Succeeds(t, time.Minute, func() error { return hasText(command(t, c, "host", "list"), "targetd") })
	awaitDown(t, c)
}

func hasText(text, want string) error {
	if !strings.Contains(text, want) {
		return fmt.Errorf("no %q in %s", want, text)
	}
	return nil
}

func TestAFrontEndThatItsServiceManagerCannotStartIsReported(t *testing.T) {
	t.Parallel()
	taken, _ := occupy(t)
	manager := filepath.Join(t.TempDir(), "notify") // nothing listens, which the daemon only logs
	c := newCluster(t, cluster.Options{Servers: 1, Closed: true, Env: []string{"NOTIFY_SOCKET=" + manager}})
	c.Targets.Kill()
	if out, err := c.Run(newContext(t), "targetd", "--nbd=", "--iscsi", taken.Addr().String()); err == nil {
		t.Fatalf("it has started: %s", out)
	}
	awaitDown(t, c, "targetd")
	must(t, hasText(command(t, c, "stat"), "address already in use"))
	must(t, c.StartTargets(newContext(t)))
	awaitDown(t, c)
}

func TestAChunkServerThatRefusesItsJournalIsReported(t *testing.T) {
	t.Parallel()
	manager := filepath.Join(t.TempDir(), "notify")
	c := newCluster(t, cluster.Options{Servers: 1, Closed: true, Journal: journalMB, Env: []string{"NOTIFY_SOCKET=" + manager}})
	c.CS[0].Kill()
	must(t, os.Rename(c.JournalDir(0), c.JournalDir(0)+".away"))
	if err := c.StartCS(newContext(t), 0); err == nil {
		t.Fatal("it has started")
	}
	awaitDown(t, c, "csd")
	s, err := c.State(t.Context())
	must(t, err)
	must(t, hasText(fmt.Sprint(s.Conditions), "configure-cs -r "+c.CSDir(0)+" -d --force"))
	must(t, os.Rename(c.JournalDir(0)+".away", c.JournalDir(0)))
	startCS(t, c, 0)
	awaitDown(t, c)
}
