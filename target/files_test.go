package target

import (
	"bytes"
	"errors"
	"testing"

	"github.com/google/uuid"

	"pstorage/blockstore"
	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/blockstore/files"
	"pstorage/itest/harness/inprocess"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// filesAndVolumes is a cluster with a mount and a front end.
type filesAndVolumes struct {
	t       *testing.T
	meta    *client.Client
	mount   *files.Client
	volumes *Volumes
}

func (c filesAndVolumes) must(err error) {
	if c.t.Helper(); err != nil {
		c.t.Fatal(err)
	}
}

func (filesAndVolumes) do(device block.Device, r *block.Request) error {
	blocktest.Do(device, r)
	return r.Err
}

func startFilesAndVolumes(t *testing.T) filesAndVolumes {
	c := filesAndVolumes{t: t}
	cluster, err := inprocess.Start(t.Context(), t.TempDir(), 1, nil)
	c.must(err)
	t.Cleanup(func() { c.must(cluster.Close()) })
	c.meta, err = client.New(cluster.MDS())
	c.must(err)
	_, err = c.meta.SetAttributes(t.Context(), &metapb.SetAttributesRequest{Path: "/",
		Attributes: &metapb.Attributes{ReplicasNorm: 1, ReplicasMin: 1, ChunkSize: 1 << 20}})
	c.must(err)
	identity := blockstore.Identity{ID: uuid.New(), Incarnation: 1}
	mounted, err := blockstore.New(blockstore.Config{Meta: c.meta, Identity: identity})
	c.must(err)
	served, err := blockstore.New(blockstore.Config{Meta: c.meta, Identity: blockstore.Identity{ID: uuid.New(), Incarnation: 1}})
	c.must(err)
	c.mount, c.volumes = files.NewClient(files.Config{Meta: c.meta, Store: mounted, Identity: identity, Idle: 1}), NewVolumes(served, c.meta, 0)
	t.Cleanup(func() {
		c.must(errors.Join(c.volumes.Close(), c.mount.Close(), served.Close(), mounted.Close(), c.meta.Close()))
	})
	return c
}

func (c filesAndVolumes) create(name string, uid uint32, content []byte) files.File {
	ctx := c.t.Context()
	info, err := c.mount.Create(ctx, files.Root, name, files.New{Mode: 0o600, UID: uid})
	c.must(err)
	f, err := c.mount.Open(ctx, info.ID)
	c.must(err)
	c.must(errors.Join(f.WriteAt(ctx, content, 0), f.Sync(ctx)))
	return f
}

func TestAFrontEndPadsAFileOnlyWhenItsLastSectorIsWritten(t *testing.T) {
	t.Parallel()
	c, ctx := startFilesAndVolumes(t), t.Context()
	for name, length := range map[string]int64{"small": 1000, "large": 100_001} {
		content := blocktest.Bytes(1, int(length))
		c.must(c.create(name, 0, content).Close())
		device, _, err := c.volumes.Open(ctx, name)
		c.must(err)
		whole := (length + 511) / 512 * 512
		wantLength := func(after string, want int64) {
			info, err := c.mount.Lookup(ctx, files.Root, name)
			if c.must(err); info.Size != want || device.Size() != whole {
				t.Errorf("%s after %s: the file has %d bytes, want %d; the device has %d", name, after, info.Size, want, device.Size())
			}
		}
		got := make([]byte, whole)
		c.must(c.do(device, &block.Request{Op: block.Read, Length: whole, Data: got}))
		if !bytes.Equal(got, append(content, make([]byte, whole-length)...)) {
			t.Errorf("%s has other contents", name)
		}
		wantLength("a read", length)
		c.must(c.do(device, &block.Request{Op: block.Write, Length: 512, Data: got[:512]}))
		wantLength("a write of the first sector", length)
		c.must(c.do(device, &block.Request{Op: block.Write, Offset: whole - 512, Length: 512, Data: got[:512]}))
		wantLength("a write of the last sector", whole)
		c.must(device.Close())
	}
}

func TestAMountShowsTheSnapshotsOfDeletedFilesWithTheirOwners(t *testing.T) {
	t.Parallel()
	c, ctx := startFilesAndVolumes(t), t.Context()
	for owner := range uint32(2) {
		f, id := c.create("f", 1+owner, bytes.Repeat([]byte{byte(1 + owner)}, 2*files.MaxSmall)), uuid.New()
		_, err := c.meta.Snapshot(ctx, &metapb.SnapshotRequest{Paths: []string{"/f"}, Ids: [][]byte{id[:]}, Name: "monday"})
		c.must(errors.Join(err, c.mount.Remove(ctx, files.Root, "f", files.Regular), f.Close()))
	}
	snapshots := MountSnapshots(c.volumes, c.meta)
	for _, volume := range []string{"", "f"} {
		all, err := snapshots.In(ctx, files.Root, volume)
		if c.must(err); len(all) != 2 {
			t.Fatalf("snapshots of %q: %v", volume, all)
		}
		for _, s := range all {
			device, err := snapshots.Open(ctx, files.Root, s)
			c.must(err)
			got := make([]byte, 512)
			c.must(errors.Join(c.do(device, &block.Request{Op: block.Read, Length: 512, Data: got}), device.Close()))
			if uint32(got[0]) != s.Deleted.UID || (s.Name == "f@monday") != (got[0] == 2) {
				t.Errorf("%s of user %d has the data of file %d", s.Name, s.Deleted.UID, got[0])
			}
		}
	}
}
