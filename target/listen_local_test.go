package target

import (
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// runtimeSocket returns the path of a local socket whose directories do not exist yet.
func runtimeSocket(t *testing.T) string {
	dir, err := os.MkdirTemp("", "run") // t.TempDir is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	return filepath.Join(dir, "pstorage", "pcs1", "nbd.sock")
}

func startWithSockets(t *testing.T, s LocalSockets, addresses ...string) *Daemon {
	t.Helper()
	c := newCluster("/a")
	d, err := Start(t.Context(), Config{Catalog: newVolumes(c, c.open), NBD: addresses, NBDSockets: s})
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func greets(network, address string) bool {
	conn, err := net.Dial(network, address)
	if err != nil {
		return false
	}
	defer conn.Close()
	greeting := make([]byte, 8)
	_, err = io.ReadFull(conn, greeting)
	return err == nil && string(greeting) == "NBDMAGIC"
}

func wantMode(t *testing.T, path string, want os.FileMode) {
	t.Helper()
	if info, err := os.Stat(path); err != nil {
		t.Error(err)
	} else if info.Mode().Perm() != want {
		t.Errorf("%s has mode %v, want %v", path, info.Mode().Perm(), want)
	}
}

func closeDaemon(t *testing.T, d *Daemon) {
	t.Helper()
	if err := d.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestTheLocalSocketIsServedBesideTheConfiguredAddresses(t *testing.T) {
	path := runtimeSocket(t)
	for range 2 {
		d := startWithSockets(t, LocalSockets{Path: path}, "127.0.0.1:0")
		if len(d.NBD()) != 1 || !greets("tcp", d.NBD()[0]) || !greets("unix", path) {
			t.Errorf("not both %v and the socket are served", d.NBD())
		}
		wantMode(t, path, 0o600)
		closeDaemon(t, d)
		leaveSocket(t, path) // as a killed daemon does
	}
	d := startWithSockets(t, LocalSockets{Path: path}, "unix:"+filepath.Dir(path)+"/./nbd.sock")
	if !greets("unix", path) {
		t.Error("the socket is not served if it is also configured")
	}
	closeDaemon(t, d)
	d = startWithSockets(t, LocalSockets{Path: path})
	if greets("unix", path) {
		t.Error("the socket is served although NBD is disabled")
	}
	closeDaemon(t, d)
}

func TestTheDaemonWorksWithoutItsLocalSocket(t *testing.T) {
	path := runtimeSocket(t)
	first := startWithSockets(t, LocalSockets{Path: path}, "127.0.0.1:0")
	defer closeDaemon(t, first)
	for _, unusable := range []string{path, path + strings.Repeat("x", 108), path + "/below/nbd.sock"} {
		d := startWithSockets(t, LocalSockets{Path: unusable}, "127.0.0.1:0")
		if !greets("tcp", d.NBD()[0]) {
			t.Errorf("TCP is not served without %s", unusable)
		}
		if closeDaemon(t, d); !greets("unix", path) {
			t.Errorf("a daemon without %s has removed the socket of another", unusable)
		}
	}
}

func TestAGroupMayUseAllNBDSockets(t *testing.T) {
	path := runtimeSocket(t)
	dir, other := filepath.Dir(path), path+"2"
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	defer closeDaemon(t, startWithSockets(t, LocalSockets{Path: path, Group: new(os.Getgid())}, "127.0.0.1:0", "unix:"+other))
	for name, mode := range map[string]os.FileMode{path: 0o660, other: 0o660, dir: 0o711, filepath.Dir(dir): 0o711} {
		wantMode(t, name, mode)
	}
}
