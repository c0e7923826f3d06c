package clitest

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/hapb"
)

// FakeHA is high availability in memory. What is moved is there at once.
type FakeHA struct {
	hapb.HAClient
	Nodes     []*hapb.Node
	Resources []*hapb.Resource
	Joined    func(id string) // nil: nothing happens when a host has joined
}

// newFakeHA has two hosts that serve something, and resources in all states.
func newFakeHA() *FakeHA {
	target := func(name string) []*hapb.Part {
		return []*hapb.Part{{Part: &hapb.Part_Target{Target: name}}, {Part: &hapb.Part_Address{Address: "192.168.10.100"}}}
	}
	return &FakeHA{
		Nodes: []*hapb.Node{
			{Id: "id-1", Name: "host1", Status: hapb.Node_ACTIVE, Address: "192.168.10.1:41000", Resources: 2, JoinedUnix: 1400000000, Version: "1.1"},
			{Id: "id-2", Name: "host2", Status: hapb.Node_SILENT, Address: "192.168.10.2:41000", Roles: []string{"iscsi"},
				Priority: -1, JoinedUnix: 1400000000, SilentMs: 12500},
		},
		Resources: []*hapb.Resource{
			{Name: "iscsi:" + Test1, Role: "iscsi", Parts: target(Test1), Node: "id-1", NodeName: "host1",
				Generation: 2, Status: hapb.Resource_ACTIVE, Events: []*hapb.Event{
					{TimeUnix: 1400000100, To: "host2", Why: "it was started", Generation: 1},
					{TimeUnix: 1400000200, From: "host2", To: "host1", Why: "host2 is silent", Generation: 2}}},
			{Name: "iscsi:two", Role: "iscsi", Parts: target("two"), Node: "id-1", NodeName: "host1", Generation: 1, Status: hapb.Resource_MOVING, MovingTo: "id-2"},
			{Name: "old", Status: hapb.Resource_BROKEN, Reason: "script /bin/old: exit status 1", Parts: []*hapb.Part{{Part: &hapb.Part_Script{Script: "/bin/old"}}}},
			{Name: "spare", Status: hapb.Resource_WAITING, Reason: "no host has an interface in 10.0.0.0/24"},
		},
	}
}

func (f *FakeHA) Status(_ context.Context, r *hapb.StatusRequest, _ ...grpc.CallOption) (*hapb.StatusReply, error) {
	reply := &hapb.StatusReply{Nodes: f.Nodes, Leader: "192.168.10.1:2510"}
	for _, x := range f.Resources {
		if r.Resource == "" || r.Resource == x.Name {
			reply.Resources = append(reply.Resources, x)
		}
	}
	return reply, nil
}

func (f *FakeHA) Join(_ context.Context, r *hapb.JoinRequest, _ ...grpc.CallOption) (*hapb.Node, error) {
	if n, err := f.node(r.HostId); err == nil {
		n.Roles, n.Priority = r.Roles, r.Priority
		return n, nil
	}
	n := &hapb.Node{Id: r.HostId, Name: "here", Roles: r.Roles, Priority: r.Priority, Status: hapb.Node_ACTIVE}
	f.Nodes = append(f.Nodes, n)
	if f.Joined != nil {
		f.Joined(n.Id)
	}
	return n, nil
}

func (f *FakeHA) node(which string) (*hapb.Node, error) {
	for _, n := range f.Nodes {
		if n.Id == which || n.Name == which {
			return n, nil
		}
	}
	return nil, status.Errorf(codes.NotFound, "no host %s takes part", which)
}

func (f *FakeHA) Leave(_ context.Context, r *hapb.LeaveRequest, _ ...grpc.CallOption) (*hapb.LeaveReply, error) {
	n, err := f.node(r.Node)
	if err == nil && n.Resources > 0 && !r.Force {
		err = status.Errorf(codes.FailedPrecondition, "host %s serves 2 resources: drain it first", n.Name)
	}
	return &hapb.LeaveReply{}, err
}

func (f *FakeHA) Drain(_ context.Context, r *hapb.DrainRequest, _ ...grpc.CallOption) (*hapb.Node, error) {
	n, err := f.node(r.Node)
	if err != nil {
		return nil, err
	}
	if n.Status, n.Resources, n.Drained = hapb.Node_DRAINED, 0, !r.Undo; r.Undo {
		n.Status = hapb.Node_ACTIVE
	}
	return n, nil
}

func (f *FakeHA) SetResource(_ context.Context, r *hapb.SetResourceRequest, _ ...grpc.CallOption) (*hapb.Resource, error) {
	for i, x := range f.Resources {
		if x.Name == r.Resource.Name {
			if r.Create {
				return nil, status.Errorf(codes.AlreadyExists, "resource %s exists", x.Name)
			}
			if f.Resources[i] = r.Resource; r.Resource.Stopped {
				r.Resource.Status = hapb.Resource_STOPPED
			}
			return r.Resource, nil
		}
	}
	r.Resource.Status = hapb.Resource_STARTING
	f.Resources = append(f.Resources, r.Resource)
	return r.Resource, nil
}

func (f *FakeHA) DeleteResource(_ context.Context, r *hapb.DeleteResourceRequest, _ ...grpc.CallOption) (*hapb.DeleteResourceReply, error) {
	for i, x := range f.Resources {
		if x.Name == r.Name {
			if x.Status != hapb.Resource_STOPPED {
				return nil, status.Errorf(codes.FailedPrecondition, "resource %s runs: stop it first", r.Name)
			}
			f.Resources = append(f.Resources[:i], f.Resources[i+1:]...)
			return &hapb.DeleteResourceReply{}, nil
		}
	}
	return nil, status.Errorf(codes.NotFound, "there is no resource %s", r.Name)
}

func (f *FakeHA) Move(ctx context.Context, r *hapb.MoveRequest, _ ...grpc.CallOption) (*hapb.Resource, error) {
	reply, err := f.Status(ctx, &hapb.StatusRequest{Resource: r.Name})
	if err != nil || len(reply.Resources) == 0 {
		return nil, status.Errorf(codes.NotFound, "there is no resource %s", r.Name)
	}
	x := reply.Resources[0]
	n := f.Nodes[1]
	if r.Node != "" {
		if n, err = f.node(r.Node); err != nil {
			return nil, err
		}
	}
	x.Node, x.NodeName, x.Status, x.MovingTo = n.Id, n.Name, hapb.Resource_ACTIVE, ""
	return x, nil
}

func (f *FakeHA) CleanupBroken(context.Context, *hapb.CleanupBrokenRequest, ...grpc.CallOption) (*hapb.CleanupBrokenReply, error) {
	reply := &hapb.CleanupBrokenReply{}
	for _, x := range f.Resources {
		if x.Status == hapb.Resource_BROKEN {
			x.Status, x.Reason = hapb.Resource_STARTING, ""
			reply.Names = append(reply.Names, x.Name)
		}
	}
	return reply, nil
}
