package setup_test

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"pstorage/cli/cmdutil"
	"pstorage/cli/invite"
	"pstorage/itest/harness/effort"
)

const mdsDir = "var/lib/pstorage/pcs1/mds"

func TestInterruptedCommandsBuildACluster(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a, b, c, d := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c"), newMachine(t, "d")
	a.put(mdsDir+".new/raft.db", "left by a killed init")
	out := a.interrupted("init", "pcs1", "--disk", a.disk)
	contains(t, out, "Volumes cannot be written yet", "The metadata has no replica yet")
	contains(t, a.must("get-attr", "/"), "24h")
	token := tokenIn(t, out)

	contains(t, b.interrupted("join", token, "--disk", b.disk), "get 2 of 3 replicas", "blocks writes", "stops if the first host fails")
	contains(t, b.must("join", token, "--disk", b.disk), "Nothing is left to do")
	b.powerOff()
	a.must("set-attr", "/", "trash=off") // a second voter would have taken the quorum with it
	contains(t, a.must("init", "pcs1", "--disk", a.disk), "Nothing is left to do")

	// This is the state after a kill between recording the server and moving it into place.
	if err := os.Rename(filepath.Join(b.root, mdsDir), filepath.Join(b.root, mdsDir+".new")); err != nil {
		t.Fatal(err)
	}
	b.must("join", "--disk", b.disk)
	a.awaitServers("avail standby")

	var joins sync.WaitGroup
	for _, m := range []*machine{c, d} {
		joins.Go(func() {
			out, code := m.run("join", token, "--disk", m.disk)
			if code != cmdutil.ExitOK {
				t.Errorf("exit %d\n%s", code, out)
			}
		})
	}
	joins.Wait()
	a.awaitServers("avail avail avail standby")
	if got := strings.Count(a.must("shaman", "stat", "--json"), `"silent_seconds"`); got != 4 {
		t.Errorf("%d hosts take part in high availability", got)
	}

	a.must("rm-mds", "2", "--yes")
	contains(t, b.must("join"), "was removed from the cluster", "4 storage hosts and 4 metadata servers")
	b.awaitOutput("failure of any one host", "join") // join waits only briefly for the votes

	c.must("host", "remove", "a", "--yes")
	c.awaitServers("avail avail avail")
}

func TestAChunkServerThatAKilledCommandHasRegisteredIsDropped(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a := newMachine(t, "a")
	a.must("init", "pcs1", "--disk", a.disk)
	const services = "etc/pstorage/clusters/pcs1/services.list"
	second := filepath.Join(a.root, "second")
	a.must("make-cs", "-r", filepath.Join(a.root, "stopped"))
	before, errRead := os.ReadFile(filepath.Join(a.root, services))

	// This is the state after a kill between registering server 1027 and saving its identity.
	a.must("make-cs", "-r", second)
	if err := errors.Join(errRead, os.Remove(filepath.Join(second, "identity"))); err != nil {
		t.Fatal(err)
	}
	a.put(services, string(before))
	out := a.must("disk", "add", second)
	if contains(t, out, "dropping the empty chunk server 1027", "chunk server 1028"); strings.Contains(out, "server 1026") {
		t.Errorf("a listed server was dropped:\n%s", out)
	}
}

func TestTwoHostsAndAWitnessSurviveTheLossOfEach(t *testing.T) {
	t.Parallel()
	a, b, w := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "w")
	token := tokenIn(t, a.must("init", "pcs1", "--disk", a.disk))
	b.must("join", token, "--disk", b.disk)
	contains(t, w.must("join", token, "--witness"), "get 2 replicas. A failed host loses no data.")
	w.awaitOutput("failure of any one host", "join", "--witness") // join waits only briefly for the votes
	a.await("upgrade-check", "--allow-pause")
	if got := len(w.daemons()); got != 1 {
		t.Errorf("the witness runs %d daemons", got)
	}
	store := func(m *machine, n int) {
		m.put("image", strings.Repeat(fmt.Sprint(n), 1<<16))
		m.must("convert", filepath.Join(m.root, "image"), fmt.Sprint("volume:v", n))
	}
	store(a, 0)
	for i, loss := range []struct {
		lost, survivor *machine
		flags          []string
	}{{w, a, []string{"--witness"}}, {b, a, []string{"--disk", b.disk}}, {a, b, nil}} {
		loss.lost.powerOff()
		store(loss.survivor, i+1)
		for n := range i + 2 {
			file := filepath.Join(t.TempDir(), "copy.raw")
			loss.survivor.must("convert", fmt.Sprint("volume:v", n), file)
			if got, err := os.ReadFile(file); err != nil || string(got) != strings.Repeat(fmt.Sprint(n), 1<<16) {
				t.Fatalf("loss %d: volume %d differs: %v", i, n, err)
			}
		}
		if loss.flags != nil {
			loss.lost.must(append([]string{"join"}, loss.flags...)...)
			loss.survivor.await("upgrade-check", "--allow-pause")
		}
	}
}

func TestTheDiskKeyReachesOnlyHostsWithAValidToken(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a, b, c := newMachine(t, "a"), newMachine(t, "b"), newMachine(t, "c")
	for _, m := range []*machine{a, b} {
		m.put("etc/pstorage/encrypted.list", m.root)
	}
	const keyFile = "etc/pstorage/clusters/pcs1/disk.key"
	token := tokenIn(t, a.must("init", "pcs1", "--disk", a.disk, "--encrypt", "--disk-key", filepath.Join(a.root, "exported.key")))
	b.must("join", token, "--disk", b.disk)
	key, err := os.ReadFile(filepath.Join(a.root, keyFile))
	if got, _ := os.ReadFile(filepath.Join(b.root, keyFile)); err != nil || !bytes.Equal(got, key) {
		t.Fatalf("the second host has another key: %v", err)
	}
	words := bytes.Fields(key)
	secret := words[len(words)-1]
	if parsed, _ := invite.Parse(token); bytes.Contains(parsed.DiskKey, secret) {
		t.Error("the token contains the key")
	}
	_ = filepath.WalkDir(filepath.Join(a.root, mdsDir), func(path string, _ fs.DirEntry, _ error) error {
		if data, _ := os.ReadFile(path); bytes.Contains(data, secret) {
			t.Errorf("%s contains the key", path)
		}
		return nil
	})

	c.refuses("not on an encrypted file system", "join", token, "--disk", c.disk)
	c.must("join", tokenIn(t, a.must("make-token", "--host", "--roles", "client,chunks,admin")))
	c.put("etc/pstorage/encrypted.list", c.root)
	c.refuses("this host has no disk key", "join", "--disk", c.disk)
	short := tokenIn(t, a.must("make-token", "--host", "--roles", "client,chunks,admin"))
	a.must("revoke-token", short)
	c.refuses("has expired or was revoked", "join", short, "--disk", c.disk)
	if c.has(keyFile) || c.has("disk") {
		t.Error("the host got the key or a chunk server")
	}
}

func TestAHostWithTheIdentityOfAnotherCannotJoin(t *testing.T) {
	t.Parallel()
	a, b := newMachine(t, "a"), newMachine(t, "b")
	token := tokenIn(t, a.must("init", "pcs1", "--disk", a.disk))
	b.put("var/lib/pstorage/host.id", a.must("host-id"))
	for range 2 { // the second attempt has a certificate
		b.refuses("host a has the same identity", "join", token, "--disk", b.disk)
	}
	b.must("host-id", "--new")
	contains(t, b.must("join", token, "--disk", b.disk), "join high availability")
	b.put("etc/hostname", "renamed")
	b.must("join")
}

func TestMistakesAreRefusedBeforeAnythingChanges(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	a, b := newMachine(t, "a"), newMachine(t, "b")
	token := tokenIn(t, a.must("init", "pcs1", "--disk", a.disk))
	changed := func(change func(*invite.Token)) string {
		parsed, _ := invite.Parse(token)
		change(&parsed)
		return parsed.String()
	}
	b.refuses("needs a token", "join", "--disk", b.disk)
	b.refuses("incomplete or mistyped", "join", token[:len(token)-5])
	b.refuses("specified twice", "join", token, "--disk", b.disk, "--metadata", b.disk+"/")
	b.refuses("needs the chunks role", "join", tokenIn(t, a.must("make-token", "--host", "--roles", "client")), "--disk", b.disk)
	b.refuses("clock is at least", "join", changed(func(t *invite.Token) { t.Issued = time.Now().Add(time.Hour) }))
	b.refuses("cluster's is 1234", "join", changed(func(t *invite.Token) { t.MTU = 1234 }))
	b.refuses("cannot connect to any metadata server", "join", changed(func(t *invite.Token) { t.Servers = []string{b.address} }))
	b.refuses("unknown, already used or expired", "join", changed(func(t *invite.Token) { t.Join.Secret[0]++ }))
	for _, port := range []string{":2510", ":2511", ":10809"} {
		l, err := net.Listen("tcp", b.address+port)
		if err != nil {
			t.Fatal(err)
		}
		b.refuses(port+": bind: address already in use", "init", "pcs1", "--disk", b.disk)
		b.refuses(port+": bind: address already in use", "join", token, "--disk", b.disk)
		l.Close()
	}
	contains(t, b.must("init", "pcs1", "--disk", b.disk, "--dry-run"), "create cluster pcs1")
	contains(t, b.must("join", token, "--disk", b.disk, "--dry-run"), "authenticate with cluster pcs1")
	if b.has("etc/pstorage/clusters") || b.has("disk") {
		t.Error("the host was changed")
	}

	a.refuses("units belong to cluster pcs1", "init", "pcs2", "--disk", a.disk+"2")
	a.refuses("another cluster that is also named pcs1", "join", changed(func(t *invite.Token) { t.ClusterID[0]++ }))
	b.must("join", tokenIn(t, a.must("make-token", "--host", "--roles", "client")))
	b.refuses("already configured for a cluster named pcs1", "init", "pcs1", "--disk", b.disk)
	a.must("revoke-node", "b")
	b.refuses("revoked", "join")
	contains(t, b.must("join", tokenIn(t, a.must("make-token", "--host", "--roles", "client"))), "authenticate with cluster pcs1")

	twin := newMachine(t, "a")
	twin.refuses("another host is already named a", "join", token, "--disk", twin.disk)
	if twin.has("disk") || twin.has(mdsDir) {
		t.Error("a host with a duplicate name got a server")
	}
}
