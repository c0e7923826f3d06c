package target

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/claim"
	"pstorage/meta/metapb"
)

// unbindingMeta fails the first calls of UnbindNbdClient.
type unbindingMeta struct {
	metapb.MetaClient
	failures int32
	calls    atomic.Int32
}

func (m *unbindingMeta) UnbindNbdClient(context.Context, *metapb.NbdBinding, ...grpc.CallOption) (*metapb.UnbindNbdClientReply, error) {
	if m.calls.Add(1) <= m.failures {
		return nil, status.Error(codes.Unavailable, "no leader")
	}
	return &metapb.UnbindNbdClientReply{}, nil
}

func TestADisconnectDuringAMetadataOutageIsRecordedAfterwards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		meta := &unbindingMeta{failures: 3}
		store := clusterClaims{&Volumes{meta: meta, ctx: t.Context()}}
		if err := store.Remove(claim.Claim{Name: "vm1", Client: "10.0.0.7", Owner: 1}); err == nil {
			t.Error("the outage was not reported")
		}
		time.Sleep(time.Hour)
		if calls := meta.calls.Load(); calls != meta.failures+1 {
			t.Errorf("%d calls for %d failures", calls, meta.failures)
		}
	})
}

// olderMeta is a leader of 0.5, which stores a claim that it is asked to find.
type olderMeta struct {
	metapb.MetaClient
	claims claim.Memory
}

func (m *olderMeta) BindNbdClient(ctx context.Context, b *metapb.NbdBinding, _ ...grpc.CallOption) (*metapb.BindNbdClientReply, error) {
	recorded, err := m.claims.Add(ctx, claim.Claim{Name: b.Export, Client: b.Client, Data: b.Volume, Owner: b.Owner})
	return &metapb.BindNbdClientReply{Recorded: recorded}, err
}

func (m *olderMeta) UnbindNbdClient(_ context.Context, b *metapb.NbdBinding, _ ...grpc.CallOption) (*metapb.UnbindNbdClientReply, error) {
	return nil, m.claims.Remove(claim.Claim{Name: b.Export, Client: b.Client, Owner: b.Owner})
}

// BindNbdClient stores nothing, as below level 14.
func (*cluster) BindNbdClient(context.Context, *metapb.NbdBinding, ...grpc.CallOption) (*metapb.BindNbdClientReply, error) {
	return &metapb.BindNbdClientReply{Unchanged: true}, nil
}

func (*cluster) UnbindNbdClient(context.Context, *metapb.NbdBinding, ...grpc.CallOption) (*metapb.UnbindNbdClientReply, error) {
	return &metapb.UnbindNbdClientReply{}, nil
}
