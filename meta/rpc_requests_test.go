package meta

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/itest/harness/effort"
	"pstorage/meta/client"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/raft/requestid"
	"pstorage/meta/targetpb"
)

func requestLogOf(t *testing.T, s *Server) (log fsm.RequestLog) {
	t.Helper()
	if err := s.View(func(v *fsm.View) error { log = v.RequestLog(); return nil }); err != nil {
		t.Fatal(err)
	}
	return log
}

// sendingTwice returns a client that sends each change twice. The first attempt must succeed and be
// recorded, and the second must get the same reply without a new record.
func sendingTwice(t *testing.T, s *Server) *client.Client {
	t.Helper()
	twice := func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
		before := requestLogOf(t, s)
		err := invoke(ctx, method, req, reply, conn, opts...)
		if !requestid.Covers(method) || status.Code(err) == codes.Unavailable {
			return err
		}
		recorded := requestLogOf(t, s)
		if err != nil || recorded == before {
			t.Fatalf("%s: %v, recorded: %v", method, err, recorded != before)
		}
		again := reply.(proto.Message).ProtoReflect().New().Interface()
		err = invoke(ctx, method, req, again, conn, opts...)
		if err != nil || !proto.Equal(again, reply.(proto.Message)) || requestLogOf(t, s) != recorded {
			t.Errorf("%s repeated: %v, %v; first %v", method, again, err, reply)
		}
		return nil
	}
	c, err := client.New([]string{s.ClientAddr()}, client.WithDialOptions(grpc.WithUnaryInterceptor(twice)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// sure returns the reply of a call that the client of sendingTwice has checked.
func sure[T any](reply T, err error) T {
	if err != nil {
		panic(err)
	}
	return reply
}

func TestARepeatedChangeGetsTheFirstReply(t *testing.T) {
	t.Parallel()
	effort.Slow(t)
	s := start(t, Config{Dir: create(t)})
	leads(t, s)
	for name, calls := range map[string]func(context.Context, *client.Client){
		"volumes": changeVolumes, "snapshots": changeSnapshots, "files": changeFiles,
		"targets": changeTargets, "cluster": changeCluster, "failover": changeFailover, "automation": changeAutomation,
		"backups": changeBackups,
	} {
		t.Run(name, func(t *testing.T) { calls(within(t), sendingTwice(t, s)) })
	}
}

func changeVolumes(ctx context.Context, c *client.Client) {
	me := &metapb.Client{Id: slices.Repeat([]byte{1}, 16), Host: "h"}
	sure(c.Create(ctx, &metapb.CreateRequest{Path: "/d", Directory: true}))
	sure(c.SetQuota(ctx, &metapb.SetQuotaRequest{Path: "/d", Limit: 1 << 40}))
	sure(c.Create(ctx, &metapb.CreateRequest{Path: "/d/v", Size: 1 << 30}))
	sure(c.Resize(ctx, &metapb.ResizeRequest{Path: "/d/v", Size: 2 << 30}))
	sure(c.SetAttributes(ctx, &metapb.SetAttributesRequest{Path: "/d/v", Attributes: &metapb.Attributes{ReplicasNorm: 2, ReplicasMin: 1}}))
	sure(c.SetSchedule(ctx, &metapb.SetScheduleRequest{Path: "/d/v"}))
	sure(c.SetExport(ctx, &metapb.SetExportRequest{Export: &metapb.Export{Name: "e", Path: "/d/v"}}))
	sure(c.DeleteExport(ctx, &metapb.DeleteExportRequest{Name: "e"}))
	o := sure(c.Open(ctx, &metapb.OpenRequest{KeepsPromise: true, Client: me, Path: "/d/v", Lengths: true, SetsLength: true}))
	sure(c.Settled(ctx, &metapb.SettledRequest{Client: me, File: o.File.Id, Epoch: o.Epoch}))
	sure(c.SetLength(ctx, &metapb.SetLengthRequest{Client: me, File: o.File.Id, Epoch: o.Epoch, Size: 3 << 30, Capacity: 3 << 30}))
	sure(c.SaveReservations(ctx, &targetpb.SaveReservationsRequest{File: o.File.Id, Client: me.Id, Epoch: o.Epoch, State: []byte("x")}))
	sure(c.CloseFile(ctx, &metapb.CloseFileRequest{Client: me, File: o.File.Id, Epoch: o.Epoch, Clean: true}))
	sure(c.Remove(ctx, &metapb.RemoveRequest{Path: "/d/v"}))
}

func changeSnapshots(ctx context.Context, c *client.Client) {
	me, id := &metapb.Client{Id: slices.Repeat([]byte{2}, 16), Host: "h"}, slices.Repeat([]byte{9}, 16)
	sure(c.Create(ctx, &metapb.CreateRequest{Path: "/s", Size: 1 << 30}))
	o := sure(c.Open(ctx, &metapb.OpenRequest{KeepsPromise: true, Client: me, Path: "/s"}))
	sure(c.Settled(ctx, &metapb.SettledRequest{Client: me, File: o.File.Id, Epoch: o.Epoch}))
	orders := sure(c.Orders(ctx, &metapb.OrdersRequest{Client: me}))
	var holder sync.WaitGroup
	holder.Go(func() {
		sure(c.Hold(ctx, &metapb.HoldRequest{Client: me, Request: sure(orders.Recv()).Request, File: o.File.Id, Epoch: o.Epoch}))
	})
	sure(c.Snapshot(ctx, &metapb.SnapshotRequest{Paths: []string{"/s"}, Ids: [][]byte{id}, Name: "one"}))
	holder.Wait()
	sure(c.CloseFile(ctx, &metapb.CloseFileRequest{Client: me, File: o.File.Id, Epoch: o.Epoch, Clean: true}))
	sure(c.ProtectSnapshot(ctx, &metapb.ProtectSnapshotRequest{Id: id}))
	sure(c.Clone(ctx, &metapb.CloneRequest{Path: "/s", Snapshot: "one", NewPath: "/clone"}))
	o = sure(c.Open(ctx, &metapb.OpenRequest{KeepsPromise: true, Client: me, Path: "/clone", ReadsParent: true}))
	sure(c.Settled(ctx, &metapb.SettledRequest{Client: me, File: o.File.Id, Epoch: o.Epoch}))
	sure(c.Flatten(ctx, &metapb.FlattenRequest{Path: "/clone"}))
	sure(c.Flattened(ctx, &metapb.FlattenedRequest{Client: me, File: o.File.Id, Epoch: o.Epoch}))
	sure(c.SwitchSnapshot(ctx, &metapb.SwitchSnapshotRequest{Id: id}))
	sure(c.DeleteSnapshot(ctx, &metapb.DeleteSnapshotRequest{Id: id}))
}

func changeFiles(ctx context.Context, c *client.Client) {
	f := sure(c.MakeInode(ctx, &metapb.MakeInodeRequest{Folder: fsm.Root, Name: "a", Kind: metapb.InodeKind_REGULAR, Mode: 0o644}))
	sure(c.WriteContent(ctx, &metapb.WriteContentRequest{Id: f.Id, Revision: f.Revision, Content: []byte("line\n")}))
	sure(c.ChangeInode(ctx, &metapb.ChangeInodeRequest{Id: f.Id, Mode: proto.Uint32(0o600)}))
	sure(c.MakeInode(ctx, &metapb.MakeInodeRequest{Folder: fsm.Root, Name: "b", Kind: metapb.InodeKind_REGULAR, Mode: 0o644}))
	sure(c.Rename(ctx, &metapb.RenameRequest{Folder: fsm.Root, Name: "a", NewFolder: fsm.Root, NewName: "b", How: metapb.RenameRequest_EXCHANGE}))
	sure(c.RemoveName(ctx, &metapb.RemoveNameRequest{Folder: fsm.Root, Name: "b"}))
}

func changeTargets(ctx context.Context, c *client.Client) {
	sure(c.CreateAccount(ctx, &targetpb.AccountRequest{User: "u", Secret: []byte("first secret")}))
	sure(c.SetAccount(ctx, &targetpb.AccountRequest{User: "u", Secret: []byte("second secret")}))
	sure(c.DeleteAccount(ctx, &targetpb.DeleteAccountRequest{User: "u"}))
	sure(c.CreateTarget(ctx, &targetpb.CreateTargetRequest{Name: "t", Portals: []*targetpb.Portal{{Address: "127.0.0.1"}}}))
	sure(c.SetTarget(ctx, &targetpb.SetTargetRequest{Name: "t", Comment: new("c")}))
	sure(c.AddLun(ctx, &targetpb.AddLunRequest{Name: "t", Number: 1, Size: 1 << 30}))
	sure(c.GrowLun(ctx, &targetpb.GrowLunRequest{Name: "t", Number: 1, Size: 2 << 30}))
	sure(c.SetLun(ctx, &targetpb.SetLunRequest{Name: "t", Number: 1, Offline: new(true)}))
	sure(c.SetHostGroup(ctx, &targetpb.SetHostGroupRequest{Name: "g", Create: true}))
	sure(c.DeleteHostGroup(ctx, &targetpb.DeleteHostGroupRequest{Name: "g"}))
	sure(c.RemoveLun(ctx, &targetpb.RemoveLunRequest{Name: "t", Number: 1}))
	sure(c.RegisterTarget(ctx, &targetpb.RegisterTargetRequest{Name: "t", Host: "h"}))
	sure(c.StartTarget(ctx, &targetpb.StartTargetRequest{Name: "t"}))
	sure(c.StopTarget(ctx, &targetpb.StopTargetRequest{Name: "t", Force: true}))
	sure(c.DeleteTarget(ctx, &targetpb.DeleteTargetRequest{Name: "t", Force: true}))
}

func changeCluster(ctx context.Context, c *client.Client) {
	server := sure(c.CreateServer(ctx, &metapb.CreateServerRequest{Host: "h"}))
	sure(c.RemoveServers(ctx, &metapb.RemoveServersRequest{Ids: []uint32{server.Id}, Action: metapb.RemoveServersRequest_FORCE}))
	sure(c.SetConfig(ctx, &metapb.SetConfigRequest{Set: map[string]string{"mds.wd.offline_tout": "600000"}}))
	sure(c.SetProtection(ctx, &metapb.SetProtectionRequest{Crc: new(true)}))
	sure(c.RotateAuthority(ctx, &metapb.RotateAuthorityRequest{}))
	sure(metapb.NewLicensesClient(c).SetLicense(ctx, &metapb.SetLicenseRequest{}))
	console := metapb.NewConsoleClient(c)
	sure(console.SetConsoleAccount(ctx, &metapb.SetConsoleAccountRequest{Name: "ann", Role: "admin", Hash: []byte("hash"), Create: true}))
	sure(console.DeleteConsoleAccount(ctx, &metapb.DeleteConsoleAccountRequest{Name: "ann"}))
}

func changeAutomation(ctx context.Context, c *client.Client) {
	a := metapb.NewAutomationClient(c)
	sure(a.CreateApiToken(ctx, apiTokenRequest("t", 60)))
	sure(a.RevokeApiToken(ctx, &metapb.RevokeApiTokenRequest{Name: "t"}))
	sure(c.Create(ctx, &metapb.CreateRequest{Path: "/flat", Size: 1 << 30}))
	sure(a.StartTask(ctx, &metapb.StartTaskRequest{Kind: fsm.TaskFlatten, Path: "/flat"}))
	sure(a.SetTenantLimits(ctx, &metapb.SetTenantLimitsRequest{Path: "/", Set: map[string]uint64{"volumes": 1}}))
}

func changeFailover(ctx context.Context, c *client.Client) {
	ha := hapb.NewHAClient(c)
	sure(ha.Join(ctx, &hapb.JoinRequest{HostId: "id", Name: "n"}))
	sure(ha.Drain(ctx, &hapb.DrainRequest{Node: "n"}))
	sure(ha.Leave(ctx, &hapb.LeaveRequest{Node: "n"}))
	parts := []*hapb.Part{{Part: &hapb.Part_Address{Address: "192.0.2.1/24"}}}
	sure(ha.SetResource(ctx, &hapb.SetResourceRequest{Create: true, Resource: &hapb.Resource{Name: "r", Parts: parts, Stopped: true}}))
	sure(ha.CleanupBroken(ctx, &hapb.CleanupBrokenRequest{}))
	sure(ha.DeleteResource(ctx, &hapb.DeleteResourceRequest{Name: "r"}))
}

func TestTheNextLeaderAnswersARepeat(t *testing.T) {
	c := found(t, 3)
	ctx, req := requestid.With(within(t)), &metapb.CreateServerRequest{Host: "h"}
	first := sure(c.client().CreateServer(ctx, req))
	c.stop(c.leader())
	requestid.Of(ctx).Unanswered(time.Now())
	if again := sure(c.client().CreateServer(ctx, req)); again.Id != first.Id {
		t.Errorf("the repeat created chunk server %d beside %d", again.Id, first.Id)
	}
	if other := sure(c.client().CreateServer(ctx, &metapb.CreateServerRequest{Host: "other"})); other.Id == first.Id {
		t.Error("another request with the same ID got the first reply")
	}
}

func TestConcurrentAttemptsTakeEffectOnce(t *testing.T) {
	t.Parallel()
	c := dial(t, start(t, Config{Dir: create(t)}).ClientAddr())
	for i := range 10 {
		ctx, path := requestid.With(within(t)), fmt.Sprint("/f", i)
		f := sure(c.Create(within(t), &metapb.CreateRequest{Path: path, Size: 1 << 30}))
		var attempts sync.WaitGroup
		for range 4 {
			attempts.Go(func() {
				if _, err := c.Remove(ctx, &metapb.RemoveRequest{Path: path, Identity: f.Identity}); err != nil {
					t.Error(err)
				}
			})
		}
		attempts.Wait()
	}
}

func TestARepeatThatMayHaveBeenForgottenIsNotExecuted(t *testing.T) {
	t.Parallel()
	s := start(t, Config{Dir: create(t)})
	c, req := dial(t, s.ClientAddr()), &metapb.CreateServerRequest{Host: "h"}
	old := requestid.With(within(t))
	sure(c.CreateServer(old, req))
	// The next request is stamped an hour later, and the next term resumes the clock from it.
	sure(s.leader.Load().members.t.Propose(within(t), &fsmpb.Command{Command: &fsmpb.Command_Reply{Reply: &fsmpb.Reply{}},
		Request: &fsmpb.Request{Key: make([]byte, fsm.RequestKeySize), Time: int64(time.Hour)}}))
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	c = dial(t, start(t, Config{Dir: s.config.Dir}).ClientAddr())
	requestid.Of(old).Unanswered(time.Now().Add(-2 * time.Hour))
	if _, err := c.CreateServer(old, req); status.Code(err) != codes.Unknown {
		t.Errorf("a forgotten request: %v, want Unknown", err)
	}
	recent := requestid.With(within(t))
	requestid.Of(recent).Unanswered(time.Now().Add(-time.Minute))
	if _, err := c.Remove(recent, &metapb.RemoveRequest{Path: "/missing", Identity: 1}); status.Code(err) != codes.NotFound {
		t.Errorf("a recent request that was never executed: %v, want NotFound", err)
	}
}
