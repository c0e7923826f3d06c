package namespace_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/effort"
	"pstorage/itest/harness/inprocess"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/image"
	"pstorage/ploop/imagetest"
	"pstorage/ploop/namespace"
)

// host is a client of a cluster.
type host struct {
	*namespace.Disks
	names   *files.Client
	meta    *client.Client
	cluster *inprocess.Cluster
}

func start(t *testing.T) (newHost func(number byte) host) {
	t.Helper()
	k, err := inprocess.Start(t.Context(), t.TempDir(), 1, nil)
	must(t, err)
	t.Cleanup(func() { must(t, k.Close()) })
	return func(number byte) host {
		t.Helper()
		m, err := client.New(k.MDS())
		must(t, err)
		_, err = m.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/",
			Attributes: &metapb.Attributes{ReplicasNorm: 1, ReplicasMin: 1, ChunkSize: 1 << 20}})
		must(t, err)
		id := blockstore.Identity{ID: [16]byte{number}, Incarnation: 1}
		s, err := blockstore.New(blockstore.Config{Meta: m, Identity: id})
		must(t, err)
		names := files.NewClient(files.Config{Meta: m, Store: s, Identity: id, Wait: time.Second})
		t.Cleanup(func() { must(t, errors.Join(names.Close(), s.Close(), m.Close())) })
		return host{namespace.New(names), names, m, k}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

const (
	disk        = "/guests/one/DiskDescriptor.xml"
	size        = 8 << 20
	clusterSize = 64 << 10
	monday      = descriptor.GUID("{11111111-0000-0000-0000-000000000000}")
)

// create makes a disk.
func (h host) create(t *testing.T) {
	t.Helper()
	in, err := h.names.Create(t.Context(), files.Root, "guests", files.New{Kind: files.Folder, Mode: 0o755})
	must(t, err)
	_, err = h.names.Create(t.Context(), in.ID, "one", files.New{Kind: files.Folder, Mode: 0o755})
	must(t, err)
	f, err := h.Folder(t.Context(), "/guests/one")
	must(t, err)
	g := image.Geometry{Version: 2, Size: size, Cluster: clusterSize}
	must(t, ploop.Create(f, descriptor.Name, "root.hds", ploop.Format{Geometry: g}, nil))
}

// change calls do with the disk's tree.
func (h host) change(t *testing.T, do func(*ploop.Tree) error) {
	t.Helper()
	f, err := h.Folder(t.Context(), "/guests/one")
	must(t, err)
	tree, err := ploop.Open(f, descriptor.Name, "")
	must(t, err)
	defer tree.Close()
	must(t, do(tree))
}

func TestDisksOfTheNamespaceHaveSnapshots(t *testing.T) {
	effort.Slow(t)
	t.Parallel()
	newHost := start(t)
	a, b := newHost(1), newHost(2)
	a.create(t)
	rnd, model := rand.New(rand.NewPCG(1, 2)), imagetest.New(size)
	write := func(d *image.Disk) {
		t.Helper()
		for range 40 {
			must(t, model.Change(rnd, d, 300))
		}
		must(t, d.Flush())
	}
	top, err := a.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	write(top)
	a.change(t, func(tree *ploop.Tree) error { return tree.SnapshotLive(top, monday) })
	then := model.Clone()
	write(top)
	old, err := a.Open(t.Context(), disk, monday, false)
	must(t, err)
	then.Compare(t, old)
	if _, err := b.Open(t.Context(), disk, monday, false); !errors.Is(err, image.ErrBusy) {
		t.Fatalf("another client opens what is in use: %v", err)
	}
	must(t, errors.Join(old.Close(), top.Close()))
	top, err = b.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	model.Compare(t, top)
	write(top)
	must(t, top.Close())
	a.change(t, func(tree *ploop.Tree) error { return tree.Delete(monday) })
	top, err = a.Open(t.Context(), disk, descriptor.Top, false)
	must(t, err)
	model.Compare(t, top)
	must(t, top.Close())
}

// A client is cut off, and another one uses the disk. What the first remembers of the images is out
// of date by then.
func TestWhoHasLostADiskNeverWritesToItAgain(t *testing.T) {
	t.Parallel()
	newHost := start(t)
	a := newHost(1)
	a.create(t)
	mine, err := a.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	if block.IsDead(mine) {
		t.Error("a disk that works counts as dead")
	}
	again := newHost(1) // the same client, which has a newer process
	theirs, err := again.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	for end := time.Now().Add(20 * time.Second); !block.IsDead(mine) && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
	}
	if _, err := mine.WriteAt(make([]byte, 4096), 0); !errors.Is(err, block.ErrLostLease) {
		t.Errorf("write: %v", err)
	}
	if err := mine.Close(); !errors.Is(err, block.ErrLostLease) {
		t.Errorf("close: %v", err)
	}
	must(t, theirs.Close())
	mine, err = a.Open(t.Context(), disk, descriptor.Top, false)
	must(t, err)
	must(t, mine.Close())
}

func TestFlushesOfOverwritesLeaveTheMetadataServersAlone(t *testing.T) {
	t.Parallel()
	newHost := start(t)
	writer, watcher := newHost(1), newHost(2)
	writer.create(t)
	top, err := writer.Open(t.Context(), disk, descriptor.Top, true)
	must(t, err)
	const flushes = 20
	recorded := map[int64]bool{} // times of modification
	for range flushes {
		blocktest.Must(t, top, blocktest.Write(0, blocktest.Bytes(1, 4096)))
		must(t, top.Flush())
		info := files.Info{ID: files.Root}
		for _, name := range []string{"guests", "one", "root.hds"} {
			info, err = watcher.names.Lookup(t.Context(), info.ID, name)
			must(t, err)
		}
		recorded[info.Modified.UnixNano()] = true
	}
	must(t, top.Close())
	if len(recorded) > flushes/2 {
		t.Errorf("%d flushes have recorded %d times", flushes, len(recorded))
	}
}

func TestASnapshotKeepsOwnerAndMode(t *testing.T) {
	t.Parallel()
	h := start(t)(1)
	h.create(t)
	lookup := func(name string) (info files.Info) {
		info.ID = files.Root
		for _, part := range []string{"guests", "one", name} {
			var err error
			info, err = h.names.Lookup(t.Context(), info.ID, part)
			must(t, err)
		}
		return info
	}
	uid, gid, mode := uint32(1234), uint32(5678), uint32(0o660)
	for _, name := range []string{descriptor.Name, "root.hds"} {
		_, err := h.names.Change(t.Context(), lookup(name).ID, files.Changes{UID: &uid, GID: &gid, Mode: &mode})
		must(t, err)
	}
	h.change(t, func(tree *ploop.Tree) error {
		must(t, tree.Snapshot(monday))
		for _, name := range []string{descriptor.Name, tree.Find(descriptor.Top).File} {
			if got := lookup(name); got.UID != uid || got.GID != gid || got.Mode != mode {
				t.Errorf("%s: %d:%d, mode %o", name, got.UID, got.GID, got.Mode)
			}
		}
		return nil
	})
}

func TestADeviceChangesNoImageBeforeItsFirstWrite(t *testing.T) {
	t.Parallel()
	h, ctx := start(t)(1), t.Context()
	h.create(t)
	_, directory, err := h.Describe(ctx, disk)
	must(t, err)
	data := blocktest.Bytes(1, 4096)
	for _, r := range []*block.Request{blocktest.Write(0, data), blocktest.Read(0, 4096), blocktest.Write(0, data)} {
		before, err := h.names.Lookup(ctx, directory, "root.hds")
		must(t, err)
		device, err := h.OpenDevice(ctx, disk, descriptor.Top, true)
		must(t, err)
		blocktest.Do(device, r, &block.Request{Op: block.Flush})
		must(t, errors.Join(r.Err, device.Close()))
		after, err := h.names.Lookup(ctx, directory, "root.hds")
		must(t, err)
		if changed := !after.Modified.Equal(before.Modified); changed != (r.Op == block.Write) || !bytes.Equal(r.Data, data) {
			t.Errorf("operation %v: the image has changed: %v, or the data differs", r.Op, changed)
		}
	}
}
