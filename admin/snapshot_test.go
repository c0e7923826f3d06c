package admin_test

import (
	"context"
	"io"
	"strconv"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/meta/metapb"
)

func takeSnapshot(t *testing.T, c *admin.Client, volume, name string) {
	ok(c.TakeSnapshots(t.Context(), []string{volume}, admin.SnapshotOptions{Name: name}))
}

// openHook calls a function before each request to open a volume. Its error is the reply.
type openHook struct {
	metapb.MetaClient
	before func() error
}

func (m openHook) Open(ctx context.Context, r *metapb.OpenRequest, o ...grpc.CallOption) (*metapb.OpenReply, error) {
	if err := m.before(); err != nil {
		return nil, err
	}
	return m.MetaClient.Open(ctx, r, o...)
}

func beforeOpen(cluster *admintest.Cluster, f func() error) *admin.Client {
	return cluster.NewClient(func(conn *admin.Conn) { conn.Meta = openHook{conn.Meta, f} })
}

func TestAGroupOfUsedAndIdleVolumesIsTaken(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx := t.Context()
	ok(c.CreateDirectory(ctx, "db", nil))
	ok(c.CreateVolume(ctx, "db/idle", smallVolume))
	_, user := openVolume(t, cluster.NewClient(nil), "demo")
	defer user.Close()
	taken := ok(c.TakeSnapshots(ctx, []string{"db/", "demo", "db/idle"}, admin.SnapshotOptions{Name: "a"}))
	if len(taken) != 2 || taken[0].At() != "db/idle@a" || taken[1].At() != "demo@a" {
		t.Errorf("%+v", taken)
	}
	if v := ok(c.Volume(ctx, "db/idle")); v.Holder != "" || !v.Clean {
		t.Errorf("it is not released: %+v", v)
	}
}

func TestAGroupIsTakenWhileItsVolumesAreClosedOneByOne(t *testing.T) {
	cluster, c := withVolume(t, 1)
	names, users := []string{"demo"}, make(chan io.Closer, 6)
	for i := range cap(users) {
		name := "v" + strconv.Itoa(i)
		ok(c.CreateVolume(t.Context(), name, smallVolume))
		_, user := openVolume(t, cluster.NewClient(nil), name)
		names = append(names, name)
		users <- user
	}
	close(users)
	taker := beforeOpen(cluster, func() error {
		if user, more := <-users; more {
			return user.Close()
		}
		return nil
	})
	if taken := ok(taker.TakeSnapshots(t.Context(), names, admin.SnapshotOptions{})); len(taken) != len(names) {
		t.Errorf("%+v", taken)
	}
}

// Another client opens the volume before this one does: every time, or once.
func TestASnapshotDoesNotFightForAVolume(t *testing.T) {
	cluster, other := withVolume(t, 1)
	inUse := status.Error(codes.Unavailable, "in use by another client")
	take := func(before func() error) error {
		_, err := beforeOpen(cluster, before).TakeSnapshots(t.Context(), []string{"demo"}, admin.SnapshotOptions{})
		return err
	}
	wantError(t, take(func() error { return inUse }), admin.Unavailable, "keep opening and closing")
	wantError(t, take(func() error { return status.Error(codes.NotFound, "/demo: no such file or directory") }), admin.NotFound, "demo")
	wantError(t, take(func() error { return status.Error(codes.FailedPrecondition, "it is closed") }), admin.Refused, "/demo: it is closed")
	check(take(func() error {
		_, user := openVolume(t, other, "demo")
		t.Cleanup(func() { user.Close() })
		return inUse
	}))
}

func TestADeletionThatEndsHalfWaySaysSo(t *testing.T) {
	_, c := withVolume(t, 1)
	takeSnapshot(t, c, "demo", "a")
	takeSnapshot(t, c, "demo", "b")
	plan := ok(c.PlanDeleteSnapshots(t.Context(), "demo@a", "demo@b"))
	ok(c.ProtectSnapshot(t.Context(), "demo@b", true))
	wantError(t, c.DeleteSnapshots(t.Context(), plan), admin.Refused, "deleted 1 of 2 snapshots")
}

func TestARollbackRestoresDataUnlessAnotherCameFirst(t *testing.T) {
	cluster, c := withVolume(t, 1)
	ctx, other := t.Context(), cluster.NewClient(nil)
	writeBlock(t, c, "demo", 0, 1)
	takeSnapshot(t, c, "demo", "a")
	writeBlock(t, c, "demo", 0, 2)
	takeSnapshot(t, c, "demo", "b")
	if u := ok(c.SnapshotUsage(ctx, "demo")); len(u) != 2 || u[1].Data != 4096 || *u[1].Written != 4096 {
		t.Errorf("%+v", u)
	}
	late := ok(c.PlanRollback(ctx, "demo@b"))
	ok(other.Rollback(ctx, ok(other.PlanRollback(ctx, "demo@a"))))
	_, err := c.Rollback(ctx, late)
	wantError(t, err, admin.Refused, "another user rolled the volume back")
	wantBlock(t, c, "demo", 0, 1)
}

// uncleanMeta refuses a rollback as it does after a client was killed: until the volume has been
// opened and closed.
type uncleanMeta struct {
	metapb.MetaClient
	epoch uint64
}

func (m uncleanMeta) SwitchSnapshot(ctx context.Context, r *metapb.SwitchSnapshotRequest, _ ...grpc.CallOption) (*metapb.FileInfo, error) {
	if f := ok(m.Lookup(ctx, &metapb.LookupRequest{Path: "/demo"})); f.Epoch == m.epoch {
		return nil, ok(status.New(codes.FailedPrecondition, "not clean").WithDetails(&metapb.NoHolder{Paths: []string{"/demo"}})).Err()
	}
	return m.MetaClient.SwitchSnapshot(ctx, r)
}

func TestAnUncleanVolumeIsOpenedAndClosedBeforeARollback(t *testing.T) {
	cluster, c := withVolume(t, 1)
	takeSnapshot(t, c, "demo", "a")
	plan := ok(c.PlanRollback(t.Context(), "demo@a"))
	c = cluster.NewClient(func(conn *admin.Conn) { conn.Meta = uncleanMeta{conn.Meta, plan.Volume.Epoch} })
	if v := ok(c.Rollback(t.Context(), plan)); v.Parent != "demo@a" || v.Holder != "" {
		t.Errorf("%+v", v)
	}
}

func TestAnIdleCloneIsFlattened(t *testing.T) {
	_, c := withVolume(t, 1)
	ctx := t.Context()
	writeBlock(t, c, "demo", 0, 1)
	takeSnapshot(t, c, "demo", "a")
	clones, err := c.Clone(ctx, "demo@a", []string{"demo", "vm"}, smallVolume.Attributes.Changeable())
	if admin.CodeOf(err) != admin.Exists || len(clones) != 1 || clones[0].Parent != "demo@a" {
		t.Fatalf("%+v, %v", clones, err)
	}
	if v := ok(c.Flatten(ctx, "vm", admin.FlattenOptions{})); v.Parent != "" {
		t.Errorf("%+v", v)
	}
	check(c.DeleteSnapshots(ctx, ok(c.PlanDeleteSnapshots(ctx, "demo@a"))))
	wantBlock(t, c, "vm", 0, 1)
}
