package files_test

import (
	"bytes"
	"context"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/blockstore"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/effort"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

func TestALUNKeepsItsLengthAndData(t *testing.T) {
	t.Parallel()
	k, ctx := start(t), t.Context()
	h := k.mount(t)
	const size = 1 << 20
	_, err := h.meta.CreateTarget(ctx, &targetpb.CreateTargetRequest{Name: "t", Portals: []*targetpb.Portal{{Address: "127.0.0.1"}}})
	wants(t, "target", err, 0)
	_, err = h.meta.AddLun(ctx, &targetpb.AddLunRequest{Name: "t", Number: 1, Size: size})
	wants(t, "LUN", err, 0)
	lun, err := h.meta.Lookup(ctx, &metapb.LookupRequest{Path: "/iscsi/t/1"})
	wants(t, "lookup", err, 0)
	f, want := h.open(t, files.ID(lun.Id)), bytes.Repeat([]byte{7}, size)
	wants(t, "write", f.WriteAt(ctx, want, 0), 0)
	for _, length := range []int64{0, size - 1, size + 512} {
		wants(t, "truncate", f.Truncate(ctx, length), syscall.EBUSY)
	}
	wants(t, "write across the end", f.WriteAt(ctx, make([]byte, 1024), size-512), syscall.EBUSY)
	wants(t, "close", f.Close(), 0)
	wants(t, "unmount", h.Close(), 0)
	wantContent(t, k.mount(t).open(t, files.ID(lun.Id)), want)
}

func TestAMountDoesNotChangeLUNsUnderTheirTarget(t *testing.T) {
	t.Parallel()
	k, ctx := start(t), t.Context()
	tool := k.mount(t) // as the ploop command
	mount := files.NewClient(files.Config{Meta: tool.meta, Identity: blockstore.Identity{ID: [16]byte{99}}, Mount: true})
	defer mount.Close()
	create := func(in files.ID, name string, kind files.Kind) files.ID {
		i, err := tool.Create(ctx, in, name, files.New{Kind: kind})
		wants(t, name, err, 0)
		return i.ID
	}
	const xml = "DiskDescriptor.xml"
	above := create(files.Root, "vms", files.Folder)
	dir := create(above, "web", files.Folder)
	descriptor, image, notes := create(dir, xml, files.Regular), create(dir, "a&b.hds", files.Regular), create(dir, "notes", files.Regular)
	_, err := tool.meta.WriteContent(ctx, &metapb.WriteContentRequest{Id: uint64(descriptor), Revision: 1, Content: []byte("<File>a&amp;b.hds</File>")})
	wants(t, "descriptor", err, 0)
	_, err = tool.meta.CreateTarget(ctx, &targetpb.CreateTargetRequest{Name: "t", Host: "h", Portals: []*targetpb.Portal{{Address: "127.0.0.1"}}})
	wants(t, "target", err, 0)
	_, err = tool.meta.AddLun(ctx, &targetpb.AddLunRequest{Name: "t", Number: 1, Size: 1 << 20, Disk: "/vms/web/" + xml})
	wants(t, "LUN", err, 0)
	lun, err := tool.meta.Lookup(ctx, &metapb.LookupRequest{Path: "/iscsi/t/1"})
	wants(t, "lookup", err, 0)
	opens := func(open func(context.Context, files.ID) (files.File, error), want syscall.Errno, ids ...files.ID) {
		t.Helper()
		for _, id := range ids {
			f, err := open(ctx, id)
			if wants(t, "open", err, want); err == nil {
				wants(t, "close", f.Close(), 0)
			}
		}
	}
	opens(mount.Open, 0, files.ID(lun.Id), descriptor, image)
	_, err = tool.meta.Remove(ctx, &metapb.RemoveRequest{Path: "/vms/web/a&b.hds"})
	for what, err := range map[string]error{
		"the rm command":        err,
		"remove the descriptor": mount.Remove(ctx, dir, xml, files.Regular),
		"remove the image":      mount.Remove(ctx, dir, "a&b.hds", files.Regular),
		"rename the image":      mount.Rename(ctx, dir, "a&b.hds", dir, "other", files.Replace),
		"replace the image":     mount.Rename(ctx, dir, "notes", dir, "a&b.hds", files.Replace),
		"rename a directory":    mount.Rename(ctx, files.Root, "vms", files.Root, "other", files.Replace),
	} {
		wants(t, what, err, syscall.EBUSY)
	}
	_, err = tool.meta.StartTarget(ctx, &targetpb.StartTargetRequest{Name: "t", Host: "h"})
	wants(t, "start", err, 0)
	opens(mount.Open, syscall.EBUSY, files.ID(lun.Id), descriptor, image)
	opens(mount.OpenForReading, 0, files.ID(lun.Id), descriptor, image)
	opens(mount.Open, 0, notes)
	opens(tool.Open, 0, descriptor, image)
	wants(t, "ploop replaces the descriptor", tool.Rename(ctx, dir, "notes", dir, xml, files.Replace), 0)
}

// unheard are metadata servers that forget a mount's open files while cut is set.
type unheard struct {
	*client.Client
	cut *atomic.Bool
}

func (m unheard) RenewOpens(ctx context.Context, in *metapb.RenewOpensRequest, o ...grpc.CallOption) (*metapb.RenewOpensReply, error) {
	if m.cut.Load() {
		return nil, status.Error(codes.Unavailable, "unreachable")
	}
	return m.Client.RenewOpens(ctx, in, o...)
}

func TestAFileThatWasOpenedBeforeItsTargetStartedIsNotWritten(t *testing.T) {
	t.Parallel()
	k, ctx := start(t), t.Context()
	h := k.mount(t)
	meta := unheard{h.meta, new(atomic.Bool)}
	mount := &host{Client: files.NewClient(files.Config{Meta: meta, Store: h.store, Identity: h.id, Mount: true})}
	defer mount.Close()
	_, err := meta.CreateTarget(ctx, &targetpb.CreateTargetRequest{Name: "t", Host: "h", Portals: []*targetpb.Portal{{Address: "127.0.0.1"}}})
	wants(t, "target", err, 0)
	_, err = meta.AddLun(ctx, &targetpb.AddLunRequest{Name: "t", Number: 1, Size: 1 << 20})
	wants(t, "LUN", err, 0)
	lun, err := meta.Lookup(ctx, &metapb.LookupRequest{Path: "/iscsi/t/1"})
	wants(t, "lookup", err, 0)
	reader, err := mount.OpenForReading(ctx, files.ID(lun.Id))
	wants(t, "open", err, 0)
	wants(t, "close", mount.open(t, files.ID(lun.Id)).Close(), 0)
	_, err = meta.StartTarget(ctx, &targetpb.StartTargetRequest{Name: "t"})
	wants(t, "start beside a reader", err, 0)
	_, err = meta.StopTarget(ctx, &targetpb.StopTargetRequest{Name: "t", Force: true})
	wants(t, "stop", err, 0)

	meta.cut.Store(true)
	writer := mount.open(t, files.ID(lun.Id))
	expired := &metapb.OpenState{Id: lun.Id, Mode: metapb.OpenState_READ, ReadOnly: true, Sequence: 1000}
	_, err = h.meta.RenewOpens(ctx, &metapb.RenewOpensRequest{Client: &metapb.Client{Id: h.id.ID[:], Incarnation: 1}, States: []*metapb.OpenState{expired}})
	wants(t, "expire", err, 0)
	_, err = meta.StartTarget(ctx, &targetpb.StartTargetRequest{Name: "t"})
	wants(t, "start", err, 0)
	wantContent(t, reader, make([]byte, 1<<20)) // it must not take the lease for the writer
	wants(t, "write", writer.WriteAt(ctx, make([]byte, 512), 0), syscall.EBUSY)
}

// delayedGrants are metadata servers that call a function before they grant a lease.
type delayedGrants struct {
	*client.Client
	before func()
}

func (m *delayedGrants) Open(ctx context.Context, in *metapb.OpenRequest, o ...grpc.CallOption) (*metapb.OpenReply, error) {
	m.before()
	return m.Client.Open(ctx, in, o...)
}

func TestATargetStartsWhileAMountAsksForTheLease(t *testing.T) {
	t.Parallel()
	k, ctx := start(t), t.Context()
	h := k.mount(t)
	_, err := h.meta.CreateTarget(ctx, &targetpb.CreateTargetRequest{Name: "t", Host: "h", Portals: []*targetpb.Portal{{Address: "127.0.0.1"}}})
	wants(t, "target", err, 0)
	_, err = h.meta.AddLun(ctx, &targetpb.AddLunRequest{Name: "t", Number: 1, Size: 1 << 20})
	wants(t, "LUN", err, 0)
	lun, err := h.meta.Lookup(ctx, &metapb.LookupRequest{Path: "/iscsi/t/1"})
	wants(t, "lookup", err, 0)

	id, meta := blockstore.Identity{ID: [16]byte{99}, Incarnation: 1}, unheard{h.meta, new(atomic.Bool)}
	meta.cut.Store(true)
	store, err := blockstore.New(blockstore.Config{Identity: id, Meta: &delayedGrants{h.meta, func() {
		expired := &metapb.OpenState{Id: lun.Id, Mode: metapb.OpenState_READ, ReadOnly: true, Sequence: 1000}
		_, err := h.meta.RenewOpens(ctx, &metapb.RenewOpensRequest{Client: &metapb.Client{Id: id.ID[:], Incarnation: 1}, States: []*metapb.OpenState{expired}})
		wants(t, "expire", err, 0)
		_, err = h.meta.StartTarget(ctx, &targetpb.StartTargetRequest{Name: "t"})
		wants(t, "start", err, 0)
	}}})
	wants(t, "store", err, 0)
	defer store.Close()
	mount := &host{Client: files.NewClient(files.Config{Meta: meta, Store: store, Identity: id, Mount: true})}
	defer mount.Close()
	wants(t, "write", mount.open(t, files.ID(lun.Id)).WriteAt(ctx, bytes.Repeat([]byte{7}, 512), 0), syscall.EBUSY)
	wantContent(t, h.open(t, files.ID(lun.Id)), make([]byte, 1<<20))
}

// noChunks are metadata servers that allocate no chunks while full is set.
type noChunks struct {
	*client.Client
	full *atomic.Bool
}

func (m noChunks) Allocate(ctx context.Context, in *metapb.AllocateRequest, o ...grpc.CallOption) (*metapb.AllocateReply, error) {
	if m.full.Load() {
		return nil, status.Error(codes.ResourceExhausted, "the cluster is full")
	}
	return m.Client.Allocate(ctx, in, o...)
}

func TestASmallFileWaitsForSpaceToGrow(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	k, ctx := start(t), t.Context()
	meta, id := noChunks{k.mount(t).meta, new(atomic.Bool)}, blockstore.Identity{ID: [16]byte{99}, Incarnation: 1}
	store, err := blockstore.New(blockstore.Config{Meta: meta, Identity: id})
	wants(t, "store", err, 0)
	defer store.Close()
	h := &host{Client: files.NewClient(files.Config{Meta: meta, Store: store, Identity: id, RoomWait: time.Hour})}
	defer h.Close()
	f, small, more := h.create(t, "f"), []byte("small"), make([]byte, files.MaxSmall)
	wants(t, "write", f.WriteAt(ctx, small, 0), 0)
	info, err := f.Info(ctx)
	wants(t, "info", err, 0)
	appendAnd := func(then func()) error {
		done := make(chan error, 1)
		go func() { done <- f.WriteAt(ctx, more, int64(len(small))) }()
		for !h.WaitsForSpace(info.ID) {
			if time.Sleep(time.Millisecond); len(done) > 0 {
				t.Fatalf("the write did not wait: %v", <-done)
			}
		}
		then()
		return <-done
	}
	meta.full.Store(true)
	wants(t, "write that is stopped", appendAnd(func() { h.StopWaitingForSpace(info.ID) }), syscall.ENOSPC)
	wantContent(t, f, small)
	wants(t, "write that finds space", appendAnd(func() { meta.full.Store(false) }), 0)
	wantContent(t, f, append(small, more...))
}
