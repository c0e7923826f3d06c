package service_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/cli"
	"pstorage/cli/clitest"
	"pstorage/cli/cmdutil"
	"pstorage/meta/client"
	"pstorage/meta/metapb"
)

// upgradingMeta is a cluster whose first metadata server has been upgraded.
type upgradingMeta struct {
	*clitest.FakeMeta
	degradedUntil time.Time
	replicas      uint32
}

func (m *upgradingMeta) Status(context.Context, *metapb.StatusRequest, ...grpc.CallOption) (*metapb.StatusReply, error) {
	reply := &metapb.StatusReply{Chunks: 9,
		Mds: []*metapb.Mds{
			{Id: 1, Address: "10.0.0.1:2510", State: metapb.Mds_AVAIL, Version: cmdutil.Version},
			{Id: 2, Address: "10.0.0.2:2510", State: metapb.Mds_AVAIL, Version: "0.1", Leader: true},
			{Id: 3, Address: "10.0.0.3:2510", State: metapb.Mds_AVAIL, Version: "0.1"}},
		Servers: []*metapb.Server{{Id: 1025, Machine: "host1", State: metapb.Server_ACTIVE, Version: "0.1"}}}
	if time.Now().Before(m.degradedUntil) {
		reply.Degraded = 2
	}
	return reply, m.Err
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
		meta := &upgradingMeta{clitest.NewFakeMeta(), time.Now().Add(time.Minute), 3}
		check := func(flags string) {
			var out, errs strings.Builder
			env := &cmdutil.Env{Out: &out, Err: &errs, Answers: func(context.Context, string) bool { return true },
				Dial: func(...client.Option) (*admin.Conn, error) { return &admin.Conn{Meta: meta}, nil }}
			code := cli.Run(t.Context(), env, strings.Fields("upgrade-check "+flags))
			clitest.Result{Code: code, Out: out.String(), Err: errs.String()}.Record(&transcript, strings.TrimSpace("pstorage upgrade-check "+flags))
		}
		check("--json")
		check("--wait 10s")
		check("--wait 10m")
		meta.replicas = 1
		check("--wait 10m")
		check("--allow-pause")
		meta.Err = status.Error(codes.Unavailable, "")
		check("--wait 10s")
		check("--wait -1s")
	})
	clitest.Golden(t, "upgrade-check.txt", transcript.String())
}

// missedMeta is a cluster that was upgraded while its standby was down.
type missedMeta struct{ *upgradingMeta }

func (missedMeta) Status(context.Context, *metapb.StatusRequest, ...grpc.CallOption) (*metapb.StatusReply, error) {
	reply := &metapb.StatusReply{Mds: []*metapb.Mds{{Id: 4, State: metapb.Mds_UNAVAIL, Nonvoter: true, Version: "0.1"}}}
	for id := range uint64(3) {
		reply.Mds = append(reply.Mds, &metapb.Mds{Id: id + 1, State: metapb.Mds_AVAIL, Version: cmdutil.Version})
	}
	return reply, nil
}

func TestAnUpgradeIsIncompleteWhileAnOldMetadataServerIsDown(t *testing.T) {
	meta := missedMeta{&upgradingMeta{FakeMeta: clitest.NewFakeMeta()}}
	for command, want := range map[string]string{"upgrade-check": "Metadata server 4 is down", "upgrade-check --json": `"upgraded": false`} {
		var out strings.Builder
		env := &cmdutil.Env{Out: &out, Err: &out, Answers: func(context.Context, string) bool { return true },
			Dial: func(...client.Option) (*admin.Conn, error) { return &admin.Conn{Meta: meta}, nil }}
		if code := cli.Run(t.Context(), env, strings.Fields(command)); code != 0 || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d, want 0 and %q:\n%s", command, code, want, &out)
		}
	}
}
