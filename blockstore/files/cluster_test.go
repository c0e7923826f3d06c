package files_test

import (
	"bytes"
	"context"
	"sync"
	"syscall"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/inprocess"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// cluster is a small cluster that hosts mount.
type cluster struct {
	*inprocess.Cluster
	hosts byte

	restarting sync.Mutex
}

// host is a client of the namespace, as a machine that mounts it has one.
type host struct {
	*files.Client
	meta  *client.Client
	store *blockstore.Client
	id    blockstore.Identity
	// crashed: its connection to the metadata server is closed, so it cannot close its files.
	crashed bool
}

func start(t *testing.T) *cluster {
	t.Helper()
	k, err := inprocess.Start(t.Context(), t.TempDir(), 2, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := k.Close(); err != nil {
			t.Error(err)
		}
	})
	c := &cluster{Cluster: k}
	h := c.mount(t)
	if _, err := h.meta.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/",
		Attributes: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1, ChunkSize: 1 << 20}}); err != nil {
		t.Fatal(err)
	}
	return c
}

// mount returns the namespace as another host sees it.
func (k *cluster) mount(t *testing.T) *host {
	k.hosts++
	return k.as(t, blockstore.Identity{ID: [16]byte{k.hosts}, Incarnation: 1})
}

func (k *cluster) as(t *testing.T, id blockstore.Identity) *host {
	t.Helper()
	m, err := client.New(k.MDS())
	if err != nil {
		t.Fatal(err)
	}
	s, err := blockstore.New(blockstore.Config{Meta: m, Identity: id})
	if err != nil {
		t.Fatal(err)
	}
	h := &host{Client: files.NewClient(files.Config{Meta: m, Store: s, Identity: id, Wait: time.Second, CommitDelay: time.Hour}), meta: m, store: s, id: id}
	t.Cleanup(func() {
		end := func() { _, _, _ = h.Close(), s.Close(), m.Close() }
		if h.crashed { // it would retry for ever, and closing each file waits for a timeout
			go end()
			return
		}
		end()
	})
	return h
}

func (h *host) create(t *testing.T, name string) files.File {
	t.Helper()
	i, err := h.Create(t.Context(), files.Root, name, files.New{Mode: 0o640})
	if err != nil {
		t.Fatal(err)
	}
	return h.open(t, i.ID)
}

func (h *host) open(t *testing.T, id files.ID) files.File {
	t.Helper()
	f, err := h.Open(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func wants(t *testing.T, what string, err error, want syscall.Errno) {
	t.Helper()
	if files.Errno(err) != want {
		t.Fatalf("%s: %v, want %v", what, err, want)
	}
}

// content reads a whole file.
func content(ctx context.Context, f files.File) ([]byte, error) {
	i, err := f.Info(ctx)
	if err != nil {
		return nil, err
	}
	p := make([]byte, i.Size+10)
	n, err := f.ReadAt(ctx, p, 0)
	return p[:n], err
}

func wantContent(t *testing.T, f files.File, want []byte) {
	t.Helper()
	got, err := content(t.Context(), f)
	if err != nil || !bytes.Equal(got, want) {
		t.Fatalf("read %d bytes, %.40q..., %v; want %d, %.40q...", len(got), got, err, len(want), want)
	}
}

func TestAFileGrowsOutOfItsRecord(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	k := start(t)
	h := k.mount(t)
	ctx := t.Context()
	f := h.create(t, "f")
	want := []byte("a small file")
	wants(t, "write", f.WriteAt(ctx, want, 0), 0)
	wants(t, "sync", f.Sync(ctx), 0)
	i, err := f.Info(ctx)
	wants(t, "info", err, 0)
	wantContent(t, k.mount(t).open(t, i.ID), want)
	more := bytes.Repeat([]byte("0123456789"), 20_000)
	at, err := f.Append(ctx, more)
	wants(t, "append", err, 0)
	if at != int64(len(want)) {
		t.Errorf("appended at %d", at)
	}
	wants(t, "beyond the longest volume", f.Truncate(ctx, 1<<51), syscall.EFBIG)
	wantContent(t, f, append(want, more...))
	wants(t, "close", f.Close(), 0)
	wants(t, "end", h.Close(), 0)
	other := k.mount(t)
	wantContent(t, other.open(t, i.ID), append(want, more...))
	if v, err := h.store.Open(ctx, "/f", blockstore.OpenOptions{Now: true}); err == nil {
		t.Errorf("a second client opens what another uses: %v", v.Close())
	}
}
