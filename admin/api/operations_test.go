package api

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/meta/hapb"
	"pstorage/meta/targetpb"
)

func TestNoResponseOrLogHasACHAPPassword(t *testing.T) {
	s := newSite(t, 0)
	var log strings.Builder
	root := s.administrator().via(New(Config{Admin: s.NewClient(nil), Logger: slog.New(slog.NewTextHandler(&log, nil))}))
	const secret, create = "s3cr3t", `POST /chap-accounts {"name":"esx","password":"s3cr3t-s3cr3t"}`
	root.do(create, keyHeader, "k").lacks(secret)
	root.do(create, keyHeader, "k").lacks(secret)
	root.do(`POST /targets {"name":"t","portals":["127.0.0.1:3260"],"account":"esx"}`).lacks(secret)
	for request, code := range map[string]admin.Code{
		`POST /chap-accounts {"name":"esx","password":"s3cr3t-another"}`:             admin.Exists,
		`POST /chap-accounts {"name":"b","password":"s3cr3t"}`:                       admin.Invalid,
		`POST /chap-accounts {"name":"b","password":["s3cr3t-s3cr3t"]}`:              admin.Invalid,
		`POST /chap-accounts {"password":"s3cr3t-s3cr3t","other":1}`:                 admin.Invalid,
		`POST /chap-accounts {"name":"b","password":"s3cr3t-s3cr3t`:                  admin.Invalid,
		`PATCH /chap-accounts/b {"password":"s3cr3t-s3cr3t"}`:                        admin.NotFound,
		`PATCH /chap-accounts/esx {"password":"` + strings.Repeat(secret, 50) + `"}`: admin.Invalid,
		"DELETE /chap-accounts/esx":                                                  inUse,
	} {
		root.send(request).fails(code).lacks(secret)
	}
	root.do("GET /chap-accounts").has(`pstorage:t"`).lacks(secret)
	root.do(`PATCH /targets/t {"account":null,"comment":"c"}`).has(`"account":"esx"`)
	root.do(`PATCH /targets/t {"account":"","mutual_account":""}`).lacks(`"account"`)
	root.do("GET /events").lacks(secret)
	if strings.Contains(log.String(), secret) {
		t.Error(log.String())
	}
}

func TestTenantsCannotTakeAllScans(t *testing.T) {
	a := New(Config{})
	admits := func(s scope, want bool) (done func()) {
		t.Helper()
		done, err := a.admitScan(s)
		if (err == nil) != want {
			t.Fatalf("%q: %v", s, err)
		}
		return done
	}
	first := admits("a", true)
	admits("a", false)
	for i := range maxScans - 1 {
		admits(scope(fmt.Sprint(i)), true)
	}
	admits("b", false)
	for range maxScans {
		admits("", true)
	}
	admits("", false)
	first()
	admits("a", true)
}

// runningTargets and recordedMoves supply the replies that need a target daemon.
type runningTargets struct{ targetpb.TargetsClient }

func (r runningTargets) StartTarget(ctx context.Context, in *targetpb.StartTargetRequest, _ ...grpc.CallOption) (*targetpb.Target, error) {
	t, err := r.TargetsClient.StartTarget(ctx, in)
	if err == nil {
		t.Status = targetpb.Target_RUNNING
	}
	return t, err
}

type recordedMoves struct {
	hapb.HAClient
	last    *string
	drained *bool
}

func (r recordedMoves) Drain(ctx context.Context, in *hapb.DrainRequest, _ ...grpc.CallOption) (*hapb.Node, error) {
	*r.drained = !in.Undo
	return r.HAClient.Drain(ctx, in)
}

func (r recordedMoves) Move(_ context.Context, in *hapb.MoveRequest, _ ...grpc.CallOption) (*hapb.Resource, error) {
	*r.last = fmt.Sprint(in.Name, " to ", in.Node)
	return &hapb.Resource{}, nil
}

func TestATargetMovesWithAndWithoutHighAvailability(t *testing.T) {
	s := newSite(t, 0)
	moved, drained := "", false
	client := s.NewClient(func(conn *admin.Conn) {
		conn.Targets, conn.HA = runningTargets{conn.Targets}, recordedMoves{conn.HA, &moved, &drained}
	})
	root, here := s.administrator().via(New(Config{Admin: client})), ok(client.ThisHost())
	ok(ok(client.Conn()).Targets.Sync(t.Context(), // as the host's target daemon
		&targetpb.SyncRequest{Features: uint32(targetpb.Current), Host: here.Name, HostName: here.Shown, HostId: here.ID, Place: here.Boot + "/1", Incarnation: 1}))
	root.do(`POST /targets {"name":"t","portals":["127.0.0.1:3260"]}`)
	ok(client.UnregisterTarget(t.Context(), "t", false))
	root.send(`POST /targets/t/move {}`).fails(admin.Refused)
	root.send(`POST /targets/t/move {"host":"other"}`).fails(admin.Refused)
	root.send(`POST /targets/t/move {"host":"other"}`, "If-Match", `"0"`).fails(admin.Changed)
	root.do(`POST /targets/t/move {"host":"`+here.ID+`"}`, keyHeader, "k").has(`"state":"running"`, `"host_name"`)
	root.send("POST /hosts/" + here.Name + "/drain").fails(admin.Refused)

	ok(client.JoinHA(t.Context(), admin.JoinHAOptions{}))
	if root.do(`POST /targets/t/move {"host":"other"}`); moved != "iscsi:iqn.2014-04.com.pstorage:t to other" {
		t.Errorf("moved %q", moved)
	}
	root.do("POST /hosts/" + here.Shown + "/drain")
	if !drained {
		t.Error("the host is not drained")
	}
}
