package admin_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"pstorage/admin"
	"pstorage/admin/admintest"
	"pstorage/admin/views"
	"pstorage/meta/client"
	"pstorage/meta/hapb"
)

// fixedHA reports a state that a cluster without target daemons cannot reach.
type fixedHA struct {
	hapb.HAClient
	state *hapb.StatusReply
}

func (f fixedHA) Status(context.Context, *hapb.StatusRequest, ...grpc.CallOption) (*hapb.StatusReply, error) {
	return f.state, nil
}

func (f fixedHA) Drain(context.Context, *hapb.DrainRequest, ...grpc.CallOption) (*hapb.Node, error) {
	return f.state.Nodes[0], nil
}

func TestDrainSucceedsOnlyWhenTheResourcesAreServedElsewhere(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := &hapb.Node{Id: "id-1", Name: "host1", Status: hapb.Node_DRAINED, Drained: true}
		moved := &hapb.Resource{Name: "r", Node: "id-2", Reason: "the volume is in use", Events: []*hapb.Event{{From: "host1", To: "host2"}}}
		state := &hapb.StatusReply{Nodes: []*hapb.Node{node}, Resources: []*hapb.Resource{{Name: "unrelated", Status: hapb.Resource_BROKEN}, moved}}
		c := admin.New(admin.Config{Dial: func(...client.Option) (*admin.Conn, error) { return &admin.Conn{HA: fixedHA{state: state}}, nil }})
		polls := 0
		drain := func() error {
			polls = 0
			_, err := c.Drain(t.Context(), admin.HANodeRef{Name: "host1"}, admin.DrainOptions{Wait: time.Minute, Progress: func(views.HANode) { polls++ }})
			return err
		}
		for _, moved.Status = range []hapb.Resource_Status{hapb.Resource_STARTING, hapb.Resource_BROKEN} {
			if err := drain(); admin.CodeOf(err) != admin.Unavailable || !strings.Contains(err.Error(), moved.Reason) {
				t.Errorf("%v: %v", moved.Status, err)
			}
		}
		moved.Status = hapb.Resource_ACTIVE
		if err := drain(); err != nil || polls != 1 {
			t.Errorf("%d polls: %v", polls, err)
		}
		node.Status, node.Resources = hapb.Node_SILENT, 1
		if err := drain(); err == nil || polls < 2 {
			t.Errorf("an unreachable host with a resource: %d polls, %v", polls, err)
		}
		node.Drained = false
		if err := drain(); admin.CodeOf(err) != admin.Refused || polls != 1 {
			t.Errorf("a canceled drain: %d polls, %v", polls, err)
		}
	})
}

func TestChangingAResourceKeepsItsOtherSettings(t *testing.T) {
	c, ctx := admintest.Start(t, 0), t.Context()
	_, err := c.Admin.JoinHA(ctx, admin.JoinHAOptions{}) // without a node, no resource is listed
	wantTargetCode(t, err, "")
	unit, err := admin.ParseResourcePart("unit", "nfs-server")
	wantTargetCode(t, err, "")
	o := admin.ResourceOptions{Parts: []*hapb.Part{unit}, Role: new("nfs"), Priority: new(int32(5))}
	_, err = c.Admin.AddResource(ctx, "nfs", o)
	wantTargetCode(t, err, "")
	other := c.NewClient(nil)
	_, err = other.AddResource(ctx, "nfs", o)
	wantTargetCode(t, err, admin.Exists)
	r, err := other.SetResource(ctx, "nfs", admin.ResourceOptions{Priority: new(int32(0))})
	if err != nil || r.Priority != 0 || r.Role != "nfs" || len(r.Parts) != 1 {
		t.Fatalf("%+v, %v", r, err)
	}
	wantTargetCode(t, c.Admin.DeleteResource(ctx, "nfs"), "")
	_, err = other.Resource(ctx, "nfs")
	wantTargetCode(t, err, admin.NotFound)
}
