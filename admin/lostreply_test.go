package admin_test

import (
	"context"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/meta/client"
	"pstorage/meta/raft/requestid"
)

func TestOperationsTakeEffectOnceIfAReplyIsLost(t *testing.T) {
	cluster, ctx := admintest.Start(t, 0), t.Context()
	var armed atomic.Bool
	lose := func(ctx context.Context, method string, request, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, options ...grpc.CallOption) error {
		err := invoke(ctx, method, request, reply, conn, options...)
		if err == nil && requestid.Covers(method) && armed.Swap(false) {
			return status.Error(codes.Unavailable, "the reply was lost")
		}
		return err
	}
	c := admin.New(admin.Config{Root: t.TempDir(), Dial: func(options ...client.Option) (*admin.Conn, error) {
		return cluster.Dial(append(options, client.WithDialOptions(grpc.WithChainUnaryInterceptor(lose)))...)
	}})
	defer c.Close()
	errorOf := func(_ any, err error) error { return err }
	for _, step := range []struct {
		name string
		run  func() error
	}{
		{"create", func() error { return errorOf(c.CreateVolume(ctx, "old", admin.VolumeOptions{Size: 1 << 20})) }},
		{"rename", func() error { return c.RenameVolume(ctx, "old", "v") }},
		{"resize", func() error { return errorOf(c.ResizeVolume(ctx, "v", 2<<20)) }},
		{"snapshot", func() error {
			return errorOf(c.TakeSnapshots(ctx, []string{"v"}, admin.SnapshotOptions{Name: "s", Protected: true}))
		}},
		{"clone", func() error { return errorOf(c.Clone(ctx, "v@s", []string{"clone"}, nil)) }},
		{"clone a volume", func() error { return errorOf(c.Clone(ctx, "clone", []string{"copy"}, nil)) }},
		{"label a volume", func() error { return errorOf(c.SetLabels(ctx, "v", admin.LabelChange{Remove: []string{"k"}})) }},
		{"label a snapshot", func() error { return errorOf(c.SetLabels(ctx, "v@s", admin.LabelChange{Remove: []string{"k"}})) }},
		{"remove", func() error {
			plan, err := c.PlanRemoveVolume(ctx, "copy")
			if err != nil {
				return err
			}
			return c.RemoveVolume(ctx, plan)
		}},
		{"attach", func() error { return errorOf(c.Attach(ctx, "v", admin.AttachOptions{})) }},
		{"detach", func() error { return errorOf(c.Detach(ctx, "v", admin.DetachOptions{Forget: true})) }},
		{"create target", func() error {
			return errorOf(c.CreateTarget(ctx, "t", admin.CreateTargetOptions{Portals: []string{"192.0.2.1"}}))
		}},
		{"add LUN", func() error { return errorOf(c.AddLUN(ctx, "t", 1, admin.AddLUNOptions{Size: 1 << 30})) }},
	} {
		armed.Store(true)
		if err := step.run(); err != nil || armed.Load() {
			t.Fatalf("%s: error %v, reply lost: %v", step.name, err, !armed.Load())
		}
	}
	if v, err := c.Volume(ctx, "v"); err != nil || v.Size != 2<<20 || v.Snapshots != 1 {
		t.Errorf("volume %+v, error %v", v, err)
	}
	wantTargetCode(t, errorOf(c.Volume(ctx, "old")), admin.NotFound)
	wantTargetCode(t, errorOf(c.Volume(ctx, "copy")), admin.NotFound)
	if all, err := c.Targets(ctx); err != nil || len(all) != 1 || len(all[0].LUNs) != 1 {
		t.Errorf("targets %+v, error %v", all, err)
	}
}
