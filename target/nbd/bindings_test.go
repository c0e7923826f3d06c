package nbd

import (
	"os"
	"path/filepath"
	"testing"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
)

// serveIdentified starts a server whose export "demo" is the given volume.
func serveIdentified(t *testing.T, dir string, id byte, contents uint64) (*Server, string, *blocktest.Lossy) {
	d := &blocktest.Lossy{Device: block.NewMemory(1 << 20)}
	s := newShelf().add("demo", d, false).add("other", block.NewMemory(1<<20), false)
	s.volumes[0].ID, s.volumes[0].Contents = [16]byte{id}, contents
	server, path := startWith(t, Config{Catalog: s, Bindings: dir})
	return server, path, d
}

// loseConnection has this process connect to volume 1, and shuts the server down.
func loseConnection(t *testing.T, dir string) {
	server, path, _ := serveIdentified(t, dir, 1, 1)
	connect(t, path, "demo", true)
	if err := server.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func TestAProcessNeverReconnectsToOtherData(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "bindings")
	loseConnection(t, dir)
	for _, now := range []struct {
		id       byte
		contents uint64
	}{{2, 1}, {1, 2}} {
		_, path, _ := serveIdentified(t, dir, now.id, now.contents)
		p := dial(t, path)
		p.greet(flagFixedNewstyle | flagNoZeroes)
		p.option(optStructuredReply, nil)
		p.wantReply(optStructuredReply, repAck)
		p.option(optGo, infoFor("demo"))
		p.wantReply(optGo, repErrPolicy)
		connect(t, path, "other", true)
	}
	_, path, _ := serveIdentified(t, dir, 1, 1)
	connect(t, path, "demo", true)
}

func TestOnlyAProcessThatLostItsConnectionResumes(t *testing.T) {
	for _, want := range []int{0, 1} {
		dir := t.TempDir()
		if want > 0 {
			loseConnection(t, dir)
		}
		_, path, d := serveIdentified(t, dir, 1, 1)
		connect(t, path, "demo", true)
		connect(t, path, "demo", true)
		if got := int(d.Resumes.Load()); got != want {
			t.Errorf("%d connections resumed, want %d", got, want)
		}
	}
}

func TestABindingEndsWithItsClient(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "1.0.boot.00"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	loseConnection(t, dir)
	_, path, _ := serveIdentified(t, dir, 1, 1)
	connect(t, path, "demo", true).Close()
	await(t, "no record is left", func() bool {
		left, err := os.ReadDir(dir)
		return err == nil && len(left) == 0
	})
}
