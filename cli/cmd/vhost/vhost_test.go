package vhost

import (
	"strings"
	"testing"

	"pstorage/cli/cmdutil"
	"pstorage/target/vhost/exports"
)

func TestTheDefaultDirectoryIsInRun(t *testing.T) {
	t.Setenv("PSTORAGE_ROOT", "")
	env := &cmdutil.Env{Cluster: "pcs1", Getenv: func(string) string { return "" }}
	if got := client(env).Dir; got != "/run/pstorage-vhost/pcs1" {
		t.Errorf("the sockets are in %s", got)
	}
}

func TestPathsAreEscapedForLibvirtAndQEMU(t *testing.T) {
	c := newGuestConfig(exports.Export{Name: "v@s", Socket: "/a,b&c/v@s.sock"})
	if !strings.Contains(c.DiskXML, "path='/a,b&amp;c/v@s.sock'") || !strings.Contains(c.QEMU[1], ",path=/a,,b&c/v@s.sock,") {
		t.Errorf("%s\n%s", c.DiskXML, c.QEMU)
	}
}

func TestAnUnknownOwnerIsAUsageError(t *testing.T) {
	if id, err := ownerID("1234"); id != 1234 || err != nil {
		t.Errorf("owner 1234: %d, %v", id, err)
	}
	if _, err := ownerID("no-such-user"); cmdutil.ExitCode(err) != cmdutil.ExitUsage {
		t.Errorf("an unknown owner: %v", err)
	}
}
