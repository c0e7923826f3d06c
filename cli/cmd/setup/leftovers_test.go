package setup_test

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"pstorage/cs/luks"
	"pstorage/itest/harness/effort"
	"pstorage/meta/trust"
)

func (m *machine) remove(name string) {
	m.t.Helper()
	if err := os.RemoveAll(filepath.Join(m.root, name)); err != nil {
		m.t.Fatal(err)
	}
}

func TestAHostDoesNotJoinWithAnOldDiskKey(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	const keyFile = clustersDir + "/pcs1/disk.key"
	a, b := newMachine(t, "a"), newMachine(t, "b")
	for _, m := range []*machine{a, b} {
		m.put("etc/pstorage/encrypted.list", m.root)
	}
	first, second := filepath.Join(a.root, "1.key"), filepath.Join(a.root, "2.key")
	join := []string{"join", tokenIn(t, a.must("init", "pcs1", "--disk", a.disk, "--encrypt", "--disk-key", first)), "--disk", b.disk}
	a.must("disk-key", "rotate", "--export", second)

	foreign := string(luks.Ring{}.Next("pcs1").Encode())
	b.put(keyFile, foreign)
	for range 2 { // the second attempt has a certificate
		b.refuses("is not the cluster's", join...)
	}
	contains(t, b.must("disk-key", "export", "-"), foreign)
	b.must("disk-key", "import", "--force", first)
	b.refuses("the cluster has generation 2", join...)
	if b.has("disk") || b.has(mdsDir) {
		t.Error("the host got a server")
	}
	b.must("disk-key", "import", second)
	b.must(join...)
}

func TestAHostDoesNotJoinWithTheServersOfAnotherCluster(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	const certificate = clustersDir + "/pcs1/" + trust.FileName
	a, b := newMachine(t, "a"), newMachine(t, "b")
	join := []string{"join", tokenIn(t, a.must("init", "pcs1", "--disk", a.disk)), "--disk", b.disk}
	b.must("init", "pcs1", "--disk", b.disk)
	b.powerOff()
	b.refuses("host clean", join...)
	b.remove(certificate)
	if b.refuses("host clean", join...); b.has(certificate) {
		t.Error("the host has authenticated")
	}
	refusal, _ := b.run("host", "clean", "--yes", "--timeout", "1s")
	b.must("host", "clean", "--yes", "--timeout", "1s", "--abandon="+regexp.MustCompile(`[0-9a-f-]{36}`).FindString(refusal))
	b.must(join...)
}

func TestARemovedHostDoesNotJoinWithItsDroppedServer(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a, b := newMachine(t, "a"), newMachine(t, "b")
	b.must("join", tokenIn(t, a.must("init", "pcs1", "--disk", a.disk)), "--disk", b.disk)
	a.must("set-attr", "/", "replicas=1")
	a.must("host", "remove", "b", "--yes")
	b.powerOff()
	join := []string{"join", tokenIn(t, a.must("make-token", "--host")), "--disk", b.disk}
	if b.refuses("was removed from the cluster; delete", join...); len(a.members()) != 1 {
		t.Error("the host got a metadata server")
	}
	b.remove("disk")
	b.must(join...)
}
