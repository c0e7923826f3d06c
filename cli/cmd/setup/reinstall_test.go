package setup_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"pstorage/admin/views"
	"pstorage/cli/host"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/discovery"
)

// reinstall deletes all that a machine knows of its cluster, and waits until that has noticed.
func (m *machine) reinstall(name string, observer *machine) {
	m.t.Helper()
	m.powerOff()
	if err := errors.Join(os.RemoveAll(filepath.Join(m.root, clustersDir)), os.RemoveAll(filepath.Join(m.root, "var"))); err != nil {
		m.t.Fatal(err)
	}
	err := eventually.Within(m.t.Context(), time.Minute, 100*time.Millisecond, func(context.Context) error {
		var hosts []views.HostStatus
		out, _ := observer.execute(m.t.Context(), io.Discard, []string{"host", "list", "--json"})
		err := json.Unmarshal([]byte(out), &hosts)
		if !slices.ContainsFunc(hosts, func(h views.HostStatus) bool { return h.Name == name && h.State == "down" }) {
			return errors.Join(err, errors.New(out))
		}
		return nil
	})
	if err != nil {
		m.t.Fatal(err)
	}
}

const clustersDir = "etc/pstorage/clusters"

// forget removes a server from services.list, as if its command had been killed before that step.
func (m *machine) forget(dir string) {
	m.t.Helper()
	if found, err := host.ForgetService(discovery.Paths(m.root, "pcs1"), dir); !found {
		m.t.Fatalf("%s is not listed: %v", dir, err)
	}
}

// joinUntil runs join, which stops where it starts the daemon with a setting of daemons.env.
func (m *machine) joinUntil(setting string, join []string) {
	m.t.Helper()
	const name = "etc/pstorage/daemons.env"
	before, err := os.ReadFile(filepath.Join(m.root, name))
	if err != nil {
		m.t.Fatal(err)
	}
	m.put(name, string(before)+setting+"=--stop-here\n")
	m.refuses("has exited", join...)
	m.put(name, string(before))
}

func TestAnInterruptedReinstallationContinues(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a, b, c := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c")
	token := tokenIn(t, a.must("init", "pcs1", "--disk", a.disk))
	b.must("join", token, "--disk", b.disk)
	c.must("join", token, "--disk", c.disk)
	a.awaitServers("avail avail avail")
	c.reinstall("c", a)

	// The states between a server's registration and its start, which a kill can hardly aim at.
	added, metadata := filepath.Join(c.root, "added"), filepath.Join(c.root, mdsDir)
	join := []string{"join", token, "--disk", added, "--disk", c.disk}
	confirmed := append(slices.Clone(join), "--yes")
	c.joinUntil("MDSD_ARGS", confirmed)
	c.joinUntil("MDSD_ARGS", join) // nothing is left to retire, so nothing needs a confirmation
	c.forget(metadata)
	if err := os.Rename(metadata, metadata+".new"); err != nil {
		t.Fatal(err)
	}
	c.joinUntil("CSD_ARGS", join)
	c.joinUntil("CSD_ARGS", join)
	c.forget(added)
	// The new chunk server is listed with the latest certificate of its host's name. That can be one
	// which a killed attempt has not saved.
	newMachine(t, "c").joinUntil("TARGETD_ARGS", []string{"join", tokenIn(t, a.must("make-token", "--host", "--roles", "client"))})
	c.must(join...)
	a.awaitServers("avail avail avail")
	hosts := a.must("host", "list")
	if contains(t, hosts, "csd 1027", "csd 1028"); strings.Contains(hosts, "down") || strings.Contains(hosts, "csd 1029") {
		t.Fatal(hosts)
	}
}

func TestAHostIsReinstalledAndLaterCleaned(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a, b, c := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c")
	token := tokenIn(t, a.must("init", "pcs1", "--disk", a.disk))
	b.must("join", token, "--disk", b.disk)
	metadata := filepath.Join(c.root, "ssd")
	c.must("join", token, "--disk", c.disk, "--metadata", metadata)
	a.awaitServers("avail avail avail")
	contains(t, c.must("join", "--metadata", metadata+"2"), "--metadata has no effect")
	c.refuses("still part of cluster", "host", "clean", "--yes")

	c.reinstall("c", a)
	join := []string{"join", token, "--disk", c.disk, "--metadata", metadata}
	contains(t, c.must(append(join, "--dry-run")...), "authenticate")
	c.interrupted(append(join, "--yes")...)
	a.awaitServers("avail avail avail")
	hosts := a.must("host", "list")
	if contains(t, hosts, "csd 1027"); strings.Contains(hosts, "down") {
		t.Fatal(hosts)
	}

	a.must("set-attr", "/", "replicas=2")
	a.must("host", "remove", "c", "--yes")
	c.put("disk/notes", "")
	c.await("host", "clean", "--yes")
	if c.has("disk/store") || c.has("ssd/mds") || c.has("etc/pstorage/clusters/pcs1") || !c.has("disk/notes") || len(c.daemons()) > 0 {
		t.Error("the host has kept a server or its configuration, or has lost another file")
	}
}
