package blockstore

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/blockstore/block"
	"pstorage/blockstore/blocktest"
	"pstorage/meta/metapb"
)

// tenantMeta gives the one snapshot of a fakeMeta an IOPS limit.
type tenantMeta struct {
	*fakeMeta
	layer uint32
	iops  atomic.Uint64
}

func (m *tenantMeta) OpenSnapshot(ctx context.Context, _ *metapb.OpenSnapshotRequest, _ ...grpc.CallOption) (*metapb.OpenSnapshotReply, error) {
	rep, err := m.fakeMeta.OpenSnapshot(ctx, &metapb.OpenSnapshotRequest{Name: fmt.Sprint(m.layer)})
	if err == nil {
		rep.Limits = &metapb.ReadLimits{Volume: 1, Attributes: &metapb.Attributes{MaxIops: m.iops.Load()}}
	}
	return rep, err
}

func TestTheSnapshotsOfATenantsVolumeShareItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		k := newCluster(3, testSize, 3, 2)
		v, frozen := frozenScene(t, k)
		defer k.endAll(v, frozen)
		meta := &tenantMeta{fakeMeta: k.meta, layer: frozen.layer}
		meta.iops.Store(100)
		c, err := New(Config{Meta: meta, Identity: Identity{ID: [16]byte{99}, Incarnation: 1}, Dial: k.dialer(99)})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		var open [3]*Snapshot
		for i := range open {
			if open[i], err = c.OpenSnapshot(t.Context(), "/demo", "s"); err != nil {
				t.Fatal(err)
			}
			defer open[i].Close()
		}
		rs := &readers{}
		for _, s := range open[:2] {
			s.EnforceLimits()
			rs.start(s, 40, block.Size)
		}
		time.Sleep(time.Second)
		rs.wantRate(t, 3*time.Second, 100)
		meta.iops.Store(50)
		time.Sleep(readLimitsInterval + time.Second)
		rs.wantRate(t, 4*time.Second, 50)

		leaving := &submitter{}
		leaving.abandons.Store(true)
		leaving.hurries.Store(true)
		for range 20 {
			r := blocktest.Read(0, block.Size)
			r.Done = leaving
			open[0].Submit([]*block.Request{r})
		}
		time.Sleep(5 * time.Second)
		leaving.wantAbandoned(t, 20)

		began := time.Now()
		for range 100 {
			blocktest.Must(t, open[2], blocktest.Read(0, block.Size))
		}
		if took := time.Since(began); took > time.Second {
			t.Errorf("100 reads of a backup took %v, want no limit", took)
		}
	})
}
