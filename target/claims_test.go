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

// BindNbdClient stores nothing.
func (*cluster) BindNbdClient(context.Context, *metapb.NbdBinding, ...grpc.CallOption) (*metapb.BindNbdClientReply, error) {
	return &metapb.BindNbdClientReply{Unchanged: true}, nil
}

func (*cluster) UnbindNbdClient(context.Context, *metapb.NbdBinding, ...grpc.CallOption) (*metapb.UnbindNbdClientReply, error) {
	return &metapb.UnbindNbdClientReply{}, nil
}
