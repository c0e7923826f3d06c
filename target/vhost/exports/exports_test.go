package exports

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/uuid"

	"pstorage/blockstore/block"
	"pstorage/target/vhost"
	"pstorage/target/vhost/vhosttest"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// volumes has a volume for every name but "none".
type volumes struct{}

func (volumes) Identify(_ context.Context, name string) (Ref, block.VolumeInfo, error) {
	if name == "none" {
		return Ref{}, block.VolumeInfo{}, block.ErrNotFound
	}
	return Ref{Name: name, ID: uuid.NewSHA1(uuid.Nil, []byte(name))}, block.VolumeInfo{}, nil
}

func (volumes) Name(_ context.Context, r Ref) (string, error) { return r.Name, nil }

func (volumes) Open(_ context.Context, r Ref, _ Access) (block.Device, block.VolumeInfo, error) {
	return block.NewMemory(1 << 20), block.VolumeInfo{ID: r.ID}, nil
}

func newConfig(t *testing.T) Config {
	root, err := os.MkdirTemp("", "vhost") // the path of t.TempDir can be too long
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(root) })
	return Config{Dir: Dir(root, "c"), File: filepath.Join(root, "vhost.json"), Volumes: volumes{},
		Server: vhost.New(vhost.Config{}), Logger: slog.New(slog.DiscardHandler)}
}

func start(t *testing.T, cfg Config) (Client, *Manager) {
	m, err := Start(cfg)
	must(t, err)
	t.Cleanup(func() {
		if !m.closed {
			must(t, m.Close(context.Background()))
		}
	})
	return Client{cfg.Dir}, m
}

func TestExportsSurviveARestartAndAReboot(t *testing.T) {
	cfg, ctx := newConfig(t), t.Context()
	c, m := start(t, cfg)
	options := Options{Volume: "db/data", ReadOnly: true, MemorySlots: true, Owner: os.Geteuid()}
	e, err := c.Add(ctx, options)
	must(t, err)
	if _, err := Start(cfg); err == nil {
		t.Fatal("a second daemon has taken the sockets")
	}
	g, err := vhosttest.New(vhosttest.Options{})
	must(t, err)
	defer g.Close()
	for _, reboot := range []bool{false, true} {
		if must(t, m.Close(ctx)); reboot {
			must(t, os.RemoveAll(cfg.Dir))
		}
		_, m = start(t, cfg)
		info, err := os.Stat(filepath.Join(cfg.Dir, "db-data.sock"))
		must(t, errors.Join(err, g.Connect(e.Socket)))
		if offered, err := g.OffersSlots(); !offered {
			t.Errorf("memory slots are not offered: %v", err)
		}
		if info.Mode().Perm() != 0o600 || g.Features&vhosttest.FeatureReadOnly == 0 {
			t.Errorf("mode %v, features %#x", info.Mode(), g.Features)
		}
	}
	if again, err := c.Add(ctx, options); err != nil || again.Connections != 1 {
		t.Errorf("repeating the export: %+v, %v", again, err)
	}
	if err := c.Remove(ctx, e.Name, false); !errors.Is(err, ErrRefused) {
		t.Errorf("removing an export in use: %v", err)
	}
	must(t, errors.Join(c.Remove(ctx, e.Name, true), g.AwaitClose(), m.Close(ctx)))
	start(t, cfg)
	if all, err := c.List(ctx); err != nil || len(all) != 0 || g.Dial(e.Socket) == nil {
		t.Errorf("the export is back: %v, %v", all, err)
	}
}

func TestInvalidExportsAreRefused(t *testing.T) {
	c, _ := start(t, newConfig(t))
	_, err := c.Add(t.Context(), Options{Volume: "a/b", Owner: os.Geteuid()})
	must(t, err)
	for o, want := range map[Options]error{
		{Volume: "none"}: ErrNotFound, {Volume: "a-b"}: ErrRefused, {Volume: "a/b", ReadOnly: true}: ErrRefused,
		{Volume: "a/b", MemorySlots: true}: ErrRefused,
		{Volume: "v", Name: "../v"}:        ErrInvalid, {Volume: "a,b"}: ErrInvalid, {Volume: strings.Repeat("v", 100)}: ErrInvalid,
	} {
		o.Owner = os.Geteuid()
		if _, err := c.Add(t.Context(), o); !errors.Is(err, want) {
			t.Errorf("%+v: %v, want %v", o, err, want)
		}
	}
}

func TestAnExportThatCannotBeSavedLeavesNoSocket(t *testing.T) {
	cfg := newConfig(t)
	cfg.File = filepath.Join(cfg.File, "missing", "file")
	c, _ := start(t, cfg)
	_, addErr := c.Add(t.Context(), Options{Volume: "v", Owner: os.Geteuid()})
	all, err := c.List(t.Context())
	if _, statErr := os.Stat(socketPath(cfg.Dir, "v")); addErr == nil || statErr == nil || err != nil || len(all) != 0 {
		t.Errorf("add: %v; socket: %v; list: %v, %v", addErr, statErr, all, err)
	}
}

func TestTheFileKeepsItsFormat(t *testing.T) {
	want := []record{{Name: "backup", Volume: Ref{"db@nightly", uuid.UUID{1}, uuid.UUID{2}, "nightly"}, ReadOnly: true, Owner: 64055}}
	if got, err := loadRecords("testdata/vhost.json"); err != nil || !slices.Equal(got, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

func FuzzRecords(f *testing.F) {
	golden, err := os.ReadFile("testdata/vhost.json")
	must(f, err)
	f.Add(golden)
	f.Add([]byte(`{"version":1,"exports":[{"name":"../x"}]}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		records, _ := decodeRecords(data)
		for _, r := range records {
			if filepath.Dir(socketPath("/dir", r.Name)) != "/dir" {
				t.Errorf("the socket of %q is in another directory", r.Name)
			}
		}
	})
}
