//go:build e2e

package e2e

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/itest/harness/cluster"
	"pstorage/target/vhost/vhosttest"
)

// vhostExport exports a volume, and returns the socket that its libvirt XML names.
func vhostExport(t *testing.T, host *cluster.FrontEnd, args ...string) string {
	t.Helper()
	var export struct {
		Disk string `json:"libvirt_disk"`
	}
	var disk struct {
		Source struct {
			Path string `xml:"path,attr"`
		} `xml:"source"`
	}
	must(t, json.Unmarshal([]byte(runOn(t, host, append([]string{"vhost", "export", "--json"}, args...)...)), &export))
	must(t, xml.Unmarshal([]byte(export.Disk), &disk))
	return disk.Source.Path
}

// startGuest starts like QEMU, which fails unless it learns the capacity.
func startGuest(t *testing.T, socket string) (*vhosttest.Guest, error) {
	g, err := vhosttest.New(vhosttest.Options{})
	must(t, err)
	t.Cleanup(func() { must(t, g.Close()) })
	if err = g.Connect(socket); err == nil {
		_, err = g.Capacity()
	}
	return g, err
}

func mustStartGuest(t *testing.T, socket string) *vhosttest.Guest {
	t.Helper()
	g, err := startGuest(t, socket)
	must(t, err)
	return g
}

func guestWrites(t *testing.T, g *vhosttest.Guest, text string, want byte) {
	t.Helper()
	copy(g.Queues[0].Data(0), text)
	if status, err := g.Queues[0].Do(vhosttest.Request{Type: vhosttest.Write, Length: 4096}); err != nil || status != want {
		t.Fatalf("write of %q: status %d, %v", text, status, err)
	}
}

func guestReads(t *testing.T, g *vhosttest.Guest, want string) {
	t.Helper()
	q := g.Queues[0]
	clear(q.Data(0))
	if status, err := q.Do(vhosttest.Request{Type: vhosttest.Read, Length: 4096}); err != nil || !bytes.HasPrefix(q.Data(0), []byte(want)) {
		t.Fatalf("read: %q, status %d, %v; want %q", q.Data(0)[:len(want)], status, err, want)
	}
}

func wantExitOn(t *testing.T, host *cluster.FrontEnd, code int, line string) {
	t.Helper()
	_, err := host.Run(newContext(t), strings.Fields(line)...)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != code {
		t.Errorf("%s: %v; want exit code %d", line, err, code)
	}
}

// The names of these tests are short because they become part of the paths of sockets.
func TestVhostRenames(t *testing.T) {
	t.Parallel()
	_, a, _ := twoHosts(t)
	socket := vhostExport(t, a, "v")
	g := mustStartGuest(t, socket)
	guestWrites(t, g, "first", vhosttest.OK)
	runOn(t, a, "snapshot", "create", "v@s")
	snapshot := vhostExport(t, a, "v@s")
	guestWrites(t, g, "later", vhosttest.OK)
	wantExitOn(t, a, cmdutil.ExitRefused, "vhost unexport v")
	wantExitOn(t, a, cmdutil.ExitNotFound, "vhost export none")

	_, err := a.Stop()
	must(t, err)
	wantExitOn(t, a, cmdutil.ExitUnreachable, "vhost exports")
	runOn(t, a, "rename", "v", "w")
	runOn(t, a, "create", "v", "-s", "16M")
	must(t, errors.Join(a.Start(newContext(t)), g.Connect(socket)))
	guestReads(t, g, "later")
	wantExitOn(t, a, cmdutil.ExitRefused, "vhost export v")
	if out := strings.Join(strings.Fields(runOn(t, a, "vhost", "exports")), " "); !strings.Contains(out, " v w rw ") || !strings.Contains(out, " v@s w@s ro ") {
		t.Errorf("the list has old names: %s", out)
	}
	old := mustStartGuest(t, snapshot)
	guestReads(t, old, "first")
	guestWrites(t, old, "never", vhosttest.IOError)

	_, err = a.Stop()
	must(t, err)
	runOn(t, a, "snapshot", "rollback", "w@s", "--yes")
	must(t, a.Start(newContext(t)))
	guestReads(t, mustStartGuest(t, socket), "first")

	a.Kill()
	runOn(t, a, "rm", "w", "--force")
	runOn(t, a, "rename", "v", "w")
	must(t, a.Start(newContext(t)))
	if _, err := startGuest(t, socket); err == nil || !strings.Contains(runOn(t, a, "vhost", "exports"), "deleted") {
		t.Error("the socket of a deleted volume still works, or the list does not show the deletion")
	}
	runOn(t, a, "vhost", "unexport", "v")
	wantExitOn(t, a, cmdutil.ExitNotFound, "vhost unexport v")
}

func TestVhostAccess(t *testing.T) {
	t.Parallel()
	_, a, b := twoHosts(t)
	socketA, socketB := vhostExport(t, a, "v"), vhostExport(t, b, "v")
	runOn(t, a, "nbd", "export", "v", "--to", "192.0.2.1")
	wantExitOn(t, a, cmdutil.ExitRefused, "vhost export v --as other")
	if out := runOn(t, a, "vhost", "exports"); !strings.Contains(out, "access denied") {
		t.Errorf("the list does not show that a guest cannot start: %s", out)
	}
	if _, err := startGuest(t, socketA); err == nil {
		t.Error("a guest can use a volume that is reserved for another client")
	}
	runOn(t, a, "nbd", "export", "v", "--to", "unix", "--read-only")
	runOn(t, a, "attach", "v")
	runOn(t, a, "set-attr", "v", "max-iops=100")
	reader := mustStartGuest(t, socketA)
	guestWrites(t, reader, "never", vhosttest.IOError)
	n, began := 0, time.Now()
	must(t, reader.Queues[0].Run(8, func(int) (vhosttest.Request, bool) {
		n++
		return vhosttest.Request{Type: vhosttest.Read, Length: 4096}, n <= 200
	}, nil))
	if took := time.Since(began); took < time.Second/2 {
		t.Errorf("200 reads at 100 IOPS took %v", took)
	}
	runOn(t, a, "nbd", "unexport", "v")

	fenced := mustStartGuest(t, socketA)
	guestWrites(t, fenced, "first", vhosttest.OK)
	if _, err := startGuest(t, socketB); err == nil {
		t.Error("a guest can start on a host that is not attached")
	}
	runOn(t, b, "attach", "v")
	successor := mustStartGuest(t, socketB)
	guestReads(t, successor, "first")
	runOn(t, a, "detach", "v", "--force")
	guestWrites(t, successor, "later", vhosttest.OK)
	guestWrites(t, fenced, "stale", vhosttest.IOError)
	guestReads(t, successor, "later")
}

func TestVhostKeeps(t *testing.T) {
	t.Parallel()
	_, a, _ := twoHosts(t)
	socket, unused := vhostExport(t, a, "v"), vhostExport(t, a, "v", "--as", "u")
	g := mustStartGuest(t, socket)
	for _, client := range []string{"unix", "192.0.2.1"} {
		runOn(t, a, "nbd", "export", "v", "--to", client, "--read-only")
		a.Kill()
		must(t, errors.Join(a.Start(newContext(t)), g.Connect(socket)))
		guestWrites(t, g, client, vhosttest.OK)
	}
	if _, err := startGuest(t, unused); err == nil {
		t.Error("a new guest is exempt from the rules")
	}
}
