package files_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/eventually"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

const diskSize = 100 << 10

func (h *host) openForReading(t *testing.T, id files.ID) files.File {
	t.Helper()
	f, err := h.OpenForReading(t.Context(), id)
	wants(t, "open for reading", err, 0)
	return f
}

// At the end of a live migration, the QEMU that is left behind has its disks open for reading only.
func TestReadersThatAWriterLeavesBehindHandTheFileOver(t *testing.T) {
	t.Parallel()
	k := start(t)
	a, b := k.mount(t), k.mount(t)
	writer, id := a.disk(t, "disk", 1, diskSize)
	reader := a.openForReading(t, id)
	wants(t, "close", writer.Close(), 0)
	next, want := b.open(t, id), bytes.Repeat([]byte{2}, diskSize)
	wants(t, "write on the second host", next.WriteAt(t.Context(), want, 0), 0)
	wants(t, "sync", next.Sync(t.Context()), 0)
	wantContent(t, reader, want)
}

func TestNobodyChangesABaseImageThatIsBeingRead(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	k := start(t)
	a, b := k.mount(t), k.mount(t)
	_, id := a.disk(t, "base", 1, diskSize)
	wants(t, "unmount", a.Close(), 0)
	wantContent(t, b.openForReading(t, id), bytes.Repeat([]byte{1}, diskSize))
	wants(t, "write on another host", k.mount(t).open(t, id).WriteAt(t.Context(), []byte{2}, 0), syscall.EBUSY)
}

// In these tests a twin, which has the host's identity, takes the lease. It need not wait for the
// lease to run out, as another host does while this one is cut off.

func TestAWriterDoesNotGoOnAfterAnotherHostHasWritten(t *testing.T) {
	t.Parallel()
	k := start(t)
	a := k.mount(t)
	ctx := t.Context()
	f, id := a.disk(t, "disk", 1, diskSize)
	twin, want := k.as(t, a.id), bytes.Repeat([]byte{2}, diskSize)
	wants(t, "write on the other host", twin.open(t, id).WriteAt(ctx, want, 0), 0)
	wants(t, "unmount there", twin.Close(), 0)
	for range 2 {
		wants(t, "write", f.WriteAt(ctx, make([]byte, 4096), 0), syscall.ESTALE)
	}
	wants(t, "sync", f.Sync(ctx), syscall.ESTALE)
	wants(t, "close", f.Close(), syscall.ESTALE)
	f = a.open(t, id)
	wantContent(t, f, want)
	wants(t, "write after opening it again", f.WriteAt(ctx, []byte{3}, 0), 0)
}

// Neither of them leaves a new length or time on record.
func TestAWriterDoesNotGoOnAfterWritesThatLeaveNoTrace(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	k := start(t)
	for name, write := range map[string]func(twin *host, id files.ID){
		"a front end": func(twin *host, id files.ID) {
			v, err := twin.store.Open(t.Context(), "", blockstore.OpenOptions{File: uint64(id)})
			wants(t, "open as a volume", err, 0)
			blocktest.Must(t, v, blocktest.Write(0, make([]byte, 4096)))
			wants(t, "close", v.Close(), 0)
		},
		"a mount that never syncs": func(twin *host, id files.ID) {
			wants(t, "write", twin.open(t, id).WriteAt(t.Context(), make([]byte, 4096), 0), 0)
		},
	} {
		a := k.mount(t)
		f, id := a.disk(t, name, 1, diskSize)
		write(k.as(t, a.id), id)
		wants(t, "write after "+name, f.WriteAt(t.Context(), make([]byte, 4096), 0), syscall.ESTALE)
	}
}

func TestAWriterGoesOnAfterATakeover(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	k := start(t)
	a := k.mount(t)
	f, id := a.disk(t, "disk", 1, diskSize)
	for range 2 {
		_, err := k.as(t, a.id).store.Open(t.Context(), "", blockstore.OpenOptions{File: uint64(id), ReadOnly: true})
		wants(t, "take over", err, 0)
		wants(t, "write", f.WriteAt(t.Context(), make([]byte, 4096), 0), 0)
		wants(t, "sync", f.Sync(t.Context()), 0)
	}
}

func TestAWriterGoesOnAfterALostLeaseOnlyIfNothingIsMissing(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	k := start(t)
	for name, c := range map[string]struct {
		appended int
		want     syscall.Errno
	}{"synced": {0, 0}, "longer than on record": {4096, syscall.ESTALE}} {
		a := k.mount(t)
		f, id := a.disk(t, name, 1, diskSize)
		_, err := f.Append(t.Context(), make([]byte, c.appended))
		wants(t, "append", err, 0)
		twin := k.as(t, a.id)
		wantContent(t, twin.openForReading(t, id), bytes.Repeat([]byte{1}, diskSize))
		wants(t, "unmount", twin.Close(), 0)
		wants(t, name, f.WriteAt(t.Context(), make([]byte, 4096), 0), c.want)
	}
}

// slowContent are metadata servers that do something else before they store a small file.
type slowContent struct {
	*client.Client
	before func()
}

func (m slowContent) WriteContent(ctx context.Context, in *metapb.WriteContentRequest, o ...grpc.CallOption) (*metapb.Inode, error) {
	m.before()
	return m.Client.WriteContent(ctx, in, o...)
}

// A write may wait for as long as the cluster is full. Whoever looks for something to remove lists
// the folder meanwhile.
func TestListingsDoNotWaitForWrites(t *testing.T) {
	t.Parallel()
	h := start(t).mount(t)
	ctx := t.Context()
	var c *files.Client
	var listed []files.Entry
	c = files.NewClient(files.Config{Store: h.store, Identity: h.id, Meta: slowContent{h.meta, func() {
		listed, _ = c.List(ctx, files.Root, "", files.MaxPage)
	}}})
	i, err := c.Create(ctx, files.Root, "f", files.New{Mode: 0o600})
	wants(t, "create", err, 0)
	f, err := c.Open(ctx, i.ID)
	wants(t, "open", err, 0)
	wants(t, "write", f.WriteAt(ctx, []byte("12345"), 0), 0)
	wants(t, "close", f.Close(), 0)
	if len(listed) != 1 || listed[0].Size != 5 {
		t.Errorf("listed %v", listed)
	}
}

// A mount keeps its connections while it has no file open. Chunk servers may get another port
// meanwhile. The write must need both replicas, or it may leave behind one that is slow to start.
func TestAnIdleHostFindsServersThatWereRestarted(t *testing.T) {
	t.Parallel()
	k := start(t)
	h := k.mount(t)
	_, err := h.meta.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/", Attributes: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 2}})
	wants(t, "set attributes", err, 0)
	_, id := h.disk(t, "disk", 1, diskSize)
	wants(t, "give the lease back", h.Close(), 0)
	for i := range 2 {
		old := k.servers(t, h)
		wants(t, "restart", errors.Join(k.StopServer(i), os.Remove(k.ServerDir(i)+"/port"), k.StartServer(t.Context(), i)), 0)
		eventually.Succeeds(t, time.Minute, func() error {
			if now := k.servers(t, h); len(now) < 2 || slices.Equal(now, old) {
				return fmt.Errorf("active are %v", now)
			}
			return nil
		})
	}
	f := h.open(t, id)
	wants(t, "write", f.WriteAt(t.Context(), make([]byte, 4096), 0), 0)
	wants(t, "sync", f.Sync(t.Context()), 0)
	rep, err := h.meta.GetChunks(t.Context(), &metapb.GetChunksRequest{File: uint64(id), Limit: 1})
	if err != nil || len(rep.Chunks[0].Insync) != 2 {
		t.Errorf("replicas: %v, %v", rep, err)
	}
}

// servers returns the addresses of the active chunk servers.
func (k *cluster) servers(t *testing.T, h *host) (addresses []string) {
	t.Helper()
	state, err := h.meta.Status(t.Context(), &metapb.StatusRequest{})
	wants(t, "status", err, 0)
	for _, s := range state.Servers {
		if s.State == metapb.Server_ACTIVE {
			addresses = append(addresses, s.Address)
		}
	}
	return addresses
}
