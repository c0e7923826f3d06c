package files_test

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/effort"
	"pstorage/meta/metapb"
)

// disk makes a file that is long enough to be a volume, and syncs it.
func (h *host) disk(t *testing.T, name string, b byte, size int) (files.File, files.ID) {
	t.Helper()
	f := h.create(t, name)
	wants(t, "write", f.WriteAt(t.Context(), bytes.Repeat([]byte{b}, size), 0), 0)
	wants(t, "sync", f.Sync(t.Context()), 0)
	i, err := f.Info(t.Context())
	wants(t, "info", err, 0)
	return f, i.ID
}

func TestAnotherHostReadsWhatWasFlushedAndCannotWrite(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	k := start(t)
	a, b := k.mount(t), k.mount(t)
	ctx := t.Context()
	f, id := a.disk(t, "disk", 1, 100_000)
	g := b.open(t, id)
	for round := range byte(5) {
		want := bytes.Repeat([]byte{2 + round}, 100_000)
		wants(t, "write", f.WriteAt(ctx, want, 0), 0)
		wants(t, "sync", f.Sync(ctx), 0)
		wantContent(t, g, want)
	}
	wants(t, "write on the second host", g.WriteAt(ctx, []byte{9}, 0), syscall.EBUSY)
	wants(t, "remove on the second host", b.Remove(ctx, files.Root, "disk", files.Regular), syscall.EBUSY)
	go func() { // the second host waits for that
		if err := f.Close(); err != nil {
			t.Error(err)
		}
	}()
	wants(t, "write once the first host has closed it", g.WriteAt(ctx, []byte{9}, 0), 0)
	wantContent(t, a.open(t, id), append([]byte{9}, bytes.Repeat([]byte{6}, 99_999)...))
}

func TestSmallFilesTakeChangesOfSeveralHosts(t *testing.T) {
	t.Parallel()
	k := start(t)
	a := k.mount(t)
	i, err := a.Create(t.Context(), files.Root, "log", files.New{Mode: 0o600})
	wants(t, "create", err, 0)
	var hosts sync.WaitGroup
	var refusals atomic.Int32
	for range 3 {
		h := k.mount(t)
		hosts.Go(func() {
			for left := 10; left > 0; left-- {
				f, err := h.Open(t.Context(), i.ID)
				if err == nil {
					_, err = f.Append(t.Context(), []byte("the same line\n"))
					err = errors.Join(err, f.Close())
				}
				if files.Errno(err) == syscall.EBUSY && refusals.Add(1) <= 60 { // writers do not queue
					left++
				} else if err != nil {
					t.Error(err)
				}
			}
		})
	}
	hosts.Wait()
	got, err := content(t.Context(), k.mount(t).open(t, i.ID))
	wants(t, "read", err, 0)
	if lines := bytes.Count(got, []byte("\n")); lines != 30 {
		t.Errorf("%d lines of 30: %q", lines, got)
	}
}

func TestAFileIsAVolume(t *testing.T) {
	t.Parallel()
	k := start(t)
	h := k.mount(t)
	ctx := t.Context()
	want := []byte("a small file")
	f := h.create(t, "f")
	wants(t, "write", f.WriteAt(ctx, want, 0), 0)
	wants(t, "close", f.Close(), 0)
	other := k.mount(t)
	v, err := other.store.Open(ctx, "/f", blockstore.OpenOptions{}) // waits, since a close is reported in the background
	wants(t, "open as a volume", err, 0)
	if v.Size() != 512 {
		t.Errorf("the device has %d bytes", v.Size())
	}
	done := make(completer, 1)
	r := &block.Request{Op: block.Read, Length: 512, Data: make([]byte, 512), Done: done}
	v.Submit([]*block.Request{r})
	<-done
	if r.Err != nil || !bytes.Equal(r.Data, append(want, make([]byte, 512-len(want))...)) {
		t.Errorf("read %q, %v", r.Data, r.Err)
	}
	r.Op, r.Data = block.Write, bytes.Repeat([]byte{'n'}, 512)
	v.Submit([]*block.Request{r})
	<-done
	wants(t, "write to the volume", r.Err, 0)
	wants(t, "close the volume", v.Close(), 0)
	i, err := h.Lookup(ctx, files.Root, "f")
	wants(t, "lookup", err, 0)
	wantContent(t, h.open(t, i.ID), r.Data)
}

// completer takes one request.
type completer chan struct{}

func (c completer) Complete([]*block.Request) { c <- struct{}{} }

// What a crashed host has written beyond the length on record is not part of the file, for front
// ends neither.
func TestAVolumeShowsNothingBeyondTheEndOfItsFile(t *testing.T) {
	t.Parallel()
	k := start(t)
	h := k.mount(t)
	ctx := t.Context()
	f, _ := h.disk(t, "disk", 1, 100*1024)
	_, err := f.Append(ctx, bytes.Repeat([]byte{2}, 1<<20))
	wants(t, "append", err, 0)
	h.crashed = true
	wants(t, "crash", h.meta.Close(), 0)
	id := h.id
	id.Incarnation++
	v, err := k.as(t, id).store.Open(ctx, "/disk", blockstore.OpenOptions{Now: true})
	wants(t, "open as a volume", err, 0)
	if v.Size() != 100*1024 {
		t.Errorf("the device has %d bytes", v.Size())
	}
	wants(t, "close", v.Close(), 0)
	m := k.mount(t)
	if _, err := m.meta.Resize(ctx, &metapb.ResizeRequest{Path: "/disk", Size: 200 * 1024}); err != nil {
		t.Fatal(err)
	}
	i, err := m.Lookup(ctx, files.Root, "disk")
	wants(t, "lookup", err, 0)
	wantContent(t, m.open(t, i.ID), append(bytes.Repeat([]byte{1}, 100*1024), make([]byte, 100*1024)...))
}

func TestASnapshotHasTheLengthOfItsMoment(t *testing.T) {
	t.Parallel()
	k := start(t)
	h := k.mount(t)
	ctx := t.Context()
	f, _ := h.disk(t, "disk", 1, 100_000)
	_, err := f.Append(ctx, bytes.Repeat([]byte{2}, 1001)) // not synced
	wants(t, "append", err, 0)
	id := bytes.Repeat([]byte{7}, 16)
	rep, err := h.meta.Snapshot(ctx, &metapb.SnapshotRequest{Paths: []string{"/disk"}, Ids: [][]byte{id}, Name: "s"})
	wants(t, "snapshot", err, 0)
	if size := rep.Snapshots[0].Size; size != 101_001 {
		t.Errorf("the snapshot has %d bytes", size)
	}
	wants(t, "truncate", f.Truncate(ctx, 10), 0)
	_, err = h.meta.Clone(ctx, &metapb.CloneRequest{Path: "/disk", Snapshot: "s", NewPath: "/clone"})
	wants(t, "clone", err, 0)
	i, err := h.Lookup(ctx, files.Root, "clone")
	wants(t, "lookup", err, 0)
	c := h.open(t, i.ID)
	want := append(bytes.Repeat([]byte{1}, 100_000), bytes.Repeat([]byte{2}, 1001)...)
	wantContent(t, c, want)
	wants(t, "extend the clone", c.Truncate(ctx, 200_000), 0)
	wantContent(t, c, append(want, make([]byte, 200_000-len(want))...))
	wantContent(t, f, bytes.Repeat([]byte{1}, 10))
}
