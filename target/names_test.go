package target

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/inprocess"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
	"pstorage/ploop"
	"pstorage/ploop/descriptor"
	"pstorage/ploop/namespace"
)

func TestAnOpenVolumeGetsNoNewUserWithoutALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster("/a")
		v := newVolumes(c, c.open)
		defer v.Close()
		defer mustOpen(t, v, "a").Close()
		c.electing = time.Hour
		if _, _, err := v.Open(t.Context(), "a"); !errors.Is(err, ErrNotNow) {
			t.Errorf("got %v, want ErrNotNow", err)
		}
		c.electing = 0
		if mustOpen(t, v, "a").Close(); c.opened() != 1 {
			t.Errorf("the volume was opened %d times, want once", c.opened())
		}
	})
}

// slowDevice knows its file, and calls a function when it is ready for use.
type slowDevice struct {
	block.Device
	file  uint64
	ready func()
}

func (d slowDevice) Lease() (file, epoch uint64, client [16]byte) { return d.file, 1, client }

func (d slowDevice) OnWanted(func()) (stop func()) {
	d.ready()
	return func() {}
}

func TestANameIsReusedWhileItsVolumeIsBeingOpened(t *testing.T) {
	for _, afterLookup := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, resume := newCluster("/a"), make(chan struct{})
			v := newVolumes(c, func(ctx context.Context, path string) (block.Device, error) {
				device, err := c.open(ctx, path)
				d := slowDevice{device, c.files[path].Id, func() { <-resume }}
				if !afterLookup {
					d.ready()
				}
				return d, err
			})
			defer v.Close()
			var users sync.WaitGroup
			use := func(allowed uint64) {
				users.Go(func() {
					d, _, err := v.Open(t.Context(), "a")
					if err != nil {
						if afterLookup || !errors.Is(err, ErrNotNow) {
							t.Error(err)
						}
						return
					}
					defer d.Close()
					if got := d.(*volumeHandle).Device.(slowDevice).file; got != allowed {
						t.Errorf("got file %d, want %d", got, allowed)
					}
				})
				synctest.Wait()
			}
			use(1)
			c.files["/a"] = &metapb.FileInfo{Path: "/a", Id: 7, Size: 1 << 20}
			use(7)
			close(resume)
			users.Wait()
			time.Sleep(time.Minute) // for the replaced volume to close
		})
	}
}

func failOn(t *testing.T) func(error) {
	return func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
}

// serveDisks serves the ploop disks of a new cluster, which has the directory /vm.
func serveDisks(t *testing.T) (*Volumes, *client.Client) {
	must := failOn(t)
	k, err := inprocess.Start(t.Context(), t.TempDir(), 1, nil)
	must(err)
	t.Cleanup(func() { k.Close() })
	m, err := client.New(k.MDS())
	must(err)
	t.Cleanup(func() { m.Close() })
	id := blockstore.Identity{ID: [16]byte{1}, Incarnation: 1}
	store, err := blockstore.New(blockstore.Config{Meta: m, Identity: id})
	must(err)
	t.Cleanup(func() { store.Close() })
	names := files.NewClient(files.Config{Meta: m, Store: store, Identity: id, Wait: time.Second})
	t.Cleanup(func() { names.Close() })
	v := NewVolumes(store, m, 0)
	v.ServeDisks(namespace.New(names))
	t.Cleanup(func() { v.Close() })

	_, err = m.Create(t.Context(), &metapb.CreateRequest{Path: "/vm", Directory: true,
		Attributes: &metapb.Attributes{ReplicasNorm: 1, ReplicasMin: 1, ChunkSize: 1 << 20}})
	must(err)
	return v, m
}

func TestOnlyARollbackChangesTheContentsOfAPloopDisk(t *testing.T) {
	const name, first, second = "vm/" + descriptor.Name, "{11111111-0000-0000-0000-000000000000}", "{22222222-0000-0000-0000-000000000000}"
	must := failOn(t)
	v, _ := serveDisks(t)
	directory, err := v.disks.Folder(t.Context(), "/vm")
	must(err)
	must(ploop.Create(directory, descriptor.Name, "root.hds", ploop.Format{Version: 2, Size: 1 << 20, Cluster: 64 << 10}, nil))
	for i, step := range []struct {
		change   func(*ploop.Tree) error
		contents uint64
	}{
		{func(d *ploop.Tree) error { return errors.Join(d.Snapshot(first), d.Snapshot(second)) }, 1},
		{func(d *ploop.Tree) error { return d.Switch(second) }, 2},
		{func(d *ploop.Tree) error { return d.Delete(second) }, 2},
		{func(d *ploop.Tree) error { return d.Delete(descriptor.Top) }, 3},
	} {
		tree, err := ploop.Open(directory, descriptor.Name, "")
		must(err)
		must(step.change(tree))
		tree.Close()
		d, info, err := v.Open(t.Context(), name)
		must(err)
		must(errors.Join(d.Close(), v.release(t.Context(), name, false)))
		if info.Contents != step.contents {
			t.Errorf("step %d: contents %d, want %d", i, info.Contents, step.contents)
		}
	}
}

func TestARollbackOfAnImageChangesTheContentsOfItsPloopDisk(t *testing.T) {
	const name, path = "vm/" + descriptor.Name, "/vm/root.hds"
	must, ctx, id := failOn(t), t.Context(), bytes.Repeat([]byte{1}, 16)
	v, m := serveDisks(t)
	directory, err := v.disks.Folder(ctx, "/vm")
	must(err)
	must(ploop.Create(directory, descriptor.Name, "root.hds", ploop.Format{Version: 2, Size: 1 << 20, Cluster: 64 << 10}, nil))
	d, before, err := v.Open(ctx, name)
	must(err)
	_, err = m.Snapshot(ctx, &metapb.SnapshotRequest{Paths: []string{path}, Ids: [][]byte{id}})
	must(errors.Join(err, d.Close(), v.release(ctx, name, false)))
	_, err = m.SwitchSnapshot(ctx, &metapb.SwitchSnapshotRequest{Id: id})
	must(err)
	d, after, err := v.Open(ctx, name)
	must(err)
	if must(d.Close()); after.Contents == before.Contents {
		t.Errorf("the contents are still %d", after.Contents)
	}
}

func TestAReusedNameNeverOpensTheDeletedPloopDisk(t *testing.T) {
	must := failOn(t)
	v, m := serveDisks(t)
	for _, size := range []int64{8 << 20, 4 << 20} {
		directory, err := v.disks.Folder(t.Context(), "/vm")
		must(err)
		format := ploop.Format{Version: 2, Size: size, Cluster: 64 << 10}
		must(ploop.Create(directory, descriptor.Name, "root.hds", format, nil))
		for range 2 { // the second user shares the disk
			d, _, err := v.Open(t.Context(), "vm/"+descriptor.Name)
			must(err)
			defer d.Close()
			if d.Size() != size {
				t.Fatalf("the disk has %d bytes, want %d", d.Size(), size)
			}
			blocktest.Must(t, d, blocktest.Read(0, block.Size))
		}
		for _, name := range []string{descriptor.Name, "root.hds"} {
			_, err = m.Remove(t.Context(), &metapb.RemoveRequest{Path: "/vm/" + name, Force: true})
			must(err)
		}
	}
}
