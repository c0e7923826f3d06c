package target

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore/block"
	"pstorage/meta/metapb"
)

// maskedLater is a cluster in which all snapshots and the disk in /ct can be masked at any time.
type maskedLater struct {
	*cluster
	masked atomic.Bool
	calls  atomic.Int64
}

func (c *maskedLater) OpenSnapshot(context.Context, *metapb.OpenSnapshotRequest, ...grpc.CallOption) (*metapb.OpenSnapshotReply, error) {
	c.calls.Add(1)
	return &metapb.OpenSnapshotReply{Snapshot: &metapb.Snapshot{Id: append(make([]byte, 15), 7), Size: 1 << 20}, Masked: c.masked.Load()}, nil
}

func (c *maskedLater) ListExports(context.Context, *metapb.ListExportsRequest, ...grpc.CallOption) (*metapb.ListExportsReply, error) {
	c.calls.Add(1)
	reply := &metapb.ListExportsReply{Exports: []*metapb.Export{{Name: "chosen", Path: "/lun", Snapshot: "s"}}}
	if c.masked.Load() {
		reply.MaskedDisks = []string{"/ct/DiskDescriptor.xml"}
	}
	return reply, nil
}

// Lookup by ID finds that two files were renamed after they were opened.
func (c *maskedLater) Lookup(ctx context.Context, r *metapb.LookupRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	renamed := map[string]string{"/old/moved-in": "/ct/moved-in", "/ct/moved-out": "/new/moved-out"}
	for name, f := range c.files {
		if f.Id == r.Id {
			return &metapb.FileInfo{Id: f.Id, Path: cmp.Or(renamed[name], name)}, nil
		}
	}
	return c.cluster.Lookup(ctx, r)
}

func TestAMaskEndsTheConnectionsWithoutAnExport(t *testing.T) {
	for _, test := range []struct {
		name        string
		iscsi, ends bool
	}{
		{"lun@s", false, true}, {"lun@s", true, true}, {"ct/root.hds", false, true}, {"chosen", false, false}, {"d/file", false, false},
		{"old/moved-in", false, true}, {"ct/moved-out", false, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &maskedLater{cluster: newCluster("/lun", "/ct/root.hds", "/d/file", "/old/moved-in", "/ct/moved-out")}
			for name, f := range c.files {
				f.IsFile = name != "/lun"
			}
			v, _ := withSnapshots(c.cluster)
			defer v.Close()
			v.meta = c
			var catalog block.Catalog = &NBDExports{Volumes: v}
			if test.iscsi {
				catalog = openVolumes{topLevel: topLevel{v}}
			}
			d, _, err := catalog.Open(from("127.0.0.1", ""), test.name)
			if err != nil {
				t.Fatal(err)
			}
			for _, masked := range []bool{false, true} {
				c.masked.Store(masked)
				time.Sleep(maskInterval + time.Second)
				if err := block.Probe(d); errors.Is(err, block.ErrLostLease) != (masked && test.ends) {
					t.Errorf("%+v, masked %v: %v", test, masked, err)
				}
			}
			err, calls := d.Close(), c.calls.Load()
			if time.Sleep(time.Minute); err != nil || c.calls.Load() != calls {
				t.Errorf("%+v: %d calls after closing: %v", test, c.calls.Load()-calls, err)
			}
		})
	}
}

func TestConnectionsShareTheListingOfMaskedDisks(t *testing.T) {
	for _, connections := range []int{100, 1000} {
		synctest.Test(t, func(t *testing.T) {
			c := &maskedLater{cluster: newCluster("/d/file")}
			c.files["/d/file"].IsFile = true
			v, _ := withSnapshots(c.cluster)
			defer v.Close()
			v.meta = c
			for range connections {
				d, _, err := (&NBDExports{Volumes: v}).Open(from("127.0.0.1", ""), "d/file")
				if err != nil {
					t.Fatal(err)
				}
				defer d.Close()
				time.Sleep(maskInterval / time.Duration(connections))
			}
			c.calls.Store(0)
			time.Sleep(time.Minute)
			if n := c.calls.Load(); n < 6 || n > 13 {
				t.Errorf("%d connections cause %d listings in a minute", connections, n)
			}
		})
	}
}
