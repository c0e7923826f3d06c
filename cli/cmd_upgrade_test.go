package cli

import (
	"context"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/metapb"
)

// upgradingMeta is a cluster whose first metadata server has been upgraded.
type upgradingMeta struct {
	*fakeMeta
	degradedUntil time.Time
	replicas      uint32
}

func (m *upgradingMeta) Status(context.Context, *metapb.StatusRequest, ...grpc.CallOption) (*metapb.StatusReply, error) {
	reply := &metapb.StatusReply{Chunks: 9,
		Mds: []*metapb.Mds{
			{Id: 1, Address: "10.0.0.1:2510", State: metapb.Mds_AVAIL, Version: version},
			{Id: 2, Address: "10.0.0.2:2510", State: metapb.Mds_AVAIL, Version: "0.1", Leader: true},
			{Id: 3, Address: "10.0.0.3:2510", State: metapb.Mds_AVAIL, Version: "0.1"}},
		Servers: []*metapb.Server{{Id: 1025, Machine: "host1", State: metapb.Server_ACTIVE, Version: "0.1"}}}
	if time.Now().Before(m.degradedUntil) {
		reply.Degraded = 2
	}
	return reply, m.err
}

func (m *upgradingMeta) List(_ context.Context, r *metapb.ListRequest, _ ...grpc.CallOption) (*metapb.ListReply, error) {
	if r.Path != "/" {
		return nil, status.Error(codes.NotFound, r.Path)
	}
	return &metapb.ListReply{Files: []*metapb.FileInfo{{Path: "/db", Chunks: 9, Effective: &metapb.Attributes{ReplicasNorm: m.replicas, ReplicasMin: 1}}}}, nil
}

func TestUpgradeCheckSaysWhetherAndInWhichOrder(t *testing.T) {
	var transcript strings.Builder
	synctest.Test(t, func(t *testing.T) {
		meta := &upgradingMeta{newFakeMeta(), time.Now().Add(time.Minute), 3}
		check := func(flags string) {
			var out, errs strings.Builder
			a := &app{out: &out, err: &errs, answers: func(context.Context, string) bool { return true },
				connect: func(*app) (metapb.MetaClient, io.Closer, error) { return meta, meta, nil }}
			code := a.run(t.Context(), strings.Fields("upgrade-check "+flags))
			result{code, out.String(), errs.String()}.record(&transcript, strings.TrimSpace("pstorage upgrade-check "+flags))
		}
		check("--json")
		check("--wait 10s")
		check("--wait 10m")
		meta.replicas = 1
		check("--wait 10m")
		check("--allow-pause")
		meta.err = status.Error(codes.Unavailable, "")
		check("--wait 10s")
		check("--wait -1s")
	})
	golden(t, "upgrade-check.txt", transcript.String())
}
