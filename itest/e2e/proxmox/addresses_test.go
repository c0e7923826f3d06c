//go:build e2e

package proxmox

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"pstorage/itest/harness/proxmox"
)

func TestThePluginPrefersTheLocalSocketAndKeepsTCP(t *testing.T) {
	if err := proxmox.Available(); err != nil {
		t.Skip(err)
	}
	root, err := os.MkdirTemp("", "pve") // t.TempDir is too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(root)
	socket, settings := filepath.Join(root, "run/pstorage/new/nbd.sock"), filepath.Join(root, "etc/pstorage/daemons.env")
	if err := errors.Join(os.MkdirAll(filepath.Dir(socket), 0o755), os.MkdirAll(filepath.Dir(settings), 0o755)); err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	for _, c := range []struct{ cluster, arguments, want string }{
		{"new", "", "unix:" + socket + " 127.0.0.1:10809"},
		{"new", "--nbd 0.0.0.0:10900", "unix:" + socket + " 127.0.0.1:10900"},
		{"new", "--nbd unix:/run/own.sock,127.0.0.1:10809", "unix:/run/own.sock"},
		{"old", "--nbd 127.0.0.1:10809", "127.0.0.1:10809"},
	} {
		if err := os.WriteFile(settings, []byte("TARGETD_ARGS="+c.arguments+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		perl := exec.CommandContext(t.Context(), "perl", "-I../../../admin/proxmox", "-I../../harness/proxmox/files/standins",
			"-I../../harness/proxmox/files/pmxcfs", "-MPVE::Storage::Custom::PStorage::Host", "-e", `print join(" ", front_end_addresses(shift))`, c.cluster)
		perl.Env = append(os.Environ(), "PSTORAGE_ROOT="+root)
		if got, err := perl.CombinedOutput(); err != nil || string(got) != c.want {
			t.Errorf("%+v: %s (%v)", c, got, err)
		}
	}
}
