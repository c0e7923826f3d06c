package ha

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/services/ha/decide"
	"pstorage/meta/trust"
	"pstorage/meta/trust/transport"
)

func refused(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}

// commit proposes a command of an administrator, and reads what has become of the state.
func (s *Service) commit(ctx context.Context, c *fsmpb.Command) error {
	if _, err := s.leader.Propose(ctx, c); err != nil {
		return err
	}
	if err := s.read(); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.pushAll()
	retry.Wake(s.wake)
	return nil
}

// nodeNamed returns the identity of the node with an identity or a name.
func (s *Service) nodeNamed(name string) (id string, err error) {
	if err := s.read(); err != nil {
		return "", err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes[name] != nil {
		return name, nil
	}
	for id, n := range s.nodes {
		if n.GetSettings().GetName() == name {
			return id, nil
		}
	}
	return "", fmt.Errorf("%q is not an HA node: %w", name, fsm.ErrUnknownNode)
}

// nameOf returns a node's name for people. s.mu is held.
func (s *Service) nameOf(node string) string {
	if n := s.nodes[node]; n != nil {
		return n.GetSettings().GetName()
	}
	return node
}

// Join has a node take part, or changes its roles and priority. A node that a machine without the
// role admin adds is unapproved, until an admin machine repeats the call.
func (s *Service) Join(ctx context.Context, in *hapb.JoinRequest) (*hapb.Node, error) {
	if in.HostId == "" || in.Name == "" {
		return nil, leader.Status(refused("the host has no ID or no name; start pstorage-targetd on it first"))
	}
	next := &fsmpb.NodeSettings{Name: in.Name, Roles: in.Roles, Priority: in.Priority, Joined: time.Now().Unix()}
	peer, proven := transport.PeerOf(ctx)
	restricted := proven && !peer.Roles.Any(trust.Admin)
	next.Unapproved = restricted
	err := s.read()
	s.mu.Lock()
	for id, n := range s.nodes {
		switch {
		case id == in.HostId:
			next.Joined, next.Unapproved = n.GetSettings().GetJoined(), restricted && n.GetSettings().GetUnapproved()
		case n.GetSettings().GetName() == in.Name:
			err = refused("another HA node is already named %s; rename one of the hosts, or remove the other node", in.Name)
		}
	}
	s.mu.Unlock()
	if err == nil {
		err = s.commit(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetServingNode{SetServingNode: &fsmpb.SetServingNode{Id: in.HostId, Settings: next}}})
	}
	if err != nil {
		return nil, leader.Status(err)
	}
	return s.nodeOut(in.HostId), nil
}

// Leave has a node take no part any more. Its iSCSI targets stay registered there.
func (s *Service) Leave(ctx context.Context, in *hapb.LeaveRequest) (*hapb.LeaveReply, error) {
	id, err := s.nodeNamed(in.Node)
	if err == nil {
		err = s.mayLeave(id, in.Force)
	}
	if err == nil {
		err = s.commit(ctx, &fsmpb.Command{Command: &fsmpb.Command_RemoveServingNode{RemoveServingNode: &fsmpb.RemoveServingNode{Id: id}}})
	}
	if err != nil {
		return nil, leader.Status(err)
	}
	s.leader.BindClients()
	return &hapb.LeaveReply{}, nil
}

// mayLeave refuses that a node leaves which serves something. With force only what nobody else
// could take over from a live node stays in the way.
func (s *Service) mayLeave(node string, force bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.resources {
		switch {
		case r.Node != node || r.GetSettings().GetStopped():
		case !force:
			return refused("node %s runs %s; drain the node first", s.nameOf(node), r.Name)
		case s.life(node) != decide.Dead && !strings.HasPrefix(r.Name, fsm.TargetResource):
			return refused("node %s is up and runs %s; move or stop the resource first", s.nameOf(node), r.Name)
		}
	}
	return nil
}

// Drain has everything moved away from a node, or ends that.
func (s *Service) Drain(ctx context.Context, in *hapb.DrainRequest) (*hapb.Node, error) {
	id, err := s.nodeNamed(in.Node)
	var warnings []string
	switch {
	case err != nil:
	case in.Undo:
		err = s.checkUndrain(id)
	default:
		s.mu.Lock()
		warnings, _ = s.obstacles(id)
		s.mu.Unlock()
	}
	if err == nil {
		err = s.commit(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetServingNode{SetServingNode: &fsmpb.SetServingNode{Id: id, Drained: new(!in.Undo)}}})
	}
	if err != nil {
		return nil, leader.Status(err)
	}
	out := s.nodeOut(id)
	out.Warnings = warnings
	return out, nil
}

// SetResource creates a resource, or changes its settings.
func (s *Service) SetResource(ctx context.Context, in *hapb.SetResourceRequest) (*hapb.Resource, error) {
	r := in.GetResource()
	name, err := s.named(r.GetName())
	if err != nil {
		return nil, leader.Status(err)
	}
	err = s.commit(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetResource{SetResource: &fsmpb.SetResource{Name: name, Create: in.Create,
		Settings: &fsmpb.ResourceSettings{Parts: partsIn(r.GetParts()), Nodes: r.GetNodes(), Priority: r.GetPriority(),
			Role: r.GetRole(), Stopped: r.GetStopped()}}}})
	if err != nil {
		return nil, leader.Status(err)
	}
	return s.one(r.GetName())
}

// DeleteResource deletes a resource once it is stopped, so that its addresses are free.
func (s *Service) DeleteResource(ctx context.Context, in *hapb.DeleteResourceRequest) (*hapb.DeleteResourceReply, error) {
	name, err := s.named(in.Name)
	s.mu.Lock()
	r := s.resources[name]
	if err == nil && r != nil && !strings.HasPrefix(r.Name, fsm.TargetResource) &&
		!strings.HasPrefix(r.Name, fsm.ExportResource) && (!r.GetSettings().GetStopped() || !s.gone(r)) {
		err = refused("resource %s is running; stop it first", r.Name)
	}
	s.mu.Unlock()
	if err == nil {
		err = s.commit(ctx, &fsmpb.Command{Command: &fsmpb.Command_DeleteResource{DeleteResource: &fsmpb.DeleteResource{Name: name}}})
	}
	if err != nil {
		return nil, leader.Status(err)
	}
	return &hapb.DeleteResourceReply{}, nil
}

// gone tells whether nothing of a resource that was stopped is left on its node. s.mu is held.
func (s *Service) gone(r *fsmpb.Resource) bool {
	x := s.sessions[r.Node]
	return r.Node == "" || s.life(r.Node) == decide.Dead ||
		x != nil && !x.ended && actionOf(x.orders, r.Name) == noOrder && x.follows(r.Name) && x.serving(r.Name).GetState() == hapb.Serving_STOPPED
}

// Move moves a resource, and waits until it is served on its new node.
func (s *Service) Move(ctx context.Context, in *hapb.MoveRequest) (*hapb.Resource, error) {
	to := in.Node
	if to != "" {
		id, err := s.nodeNamed(to)
		if err != nil {
			return nil, leader.Status(err)
		}
		to = id
	}
	m, err := s.begin(in.Name, to, in.Force)
	if err != nil {
		return nil, leader.Status(err)
	}
	if m != nil {
		select {
		case <-m.done:
		case <-ctx.Done():
			return nil, leader.Status(ctx.Err())
		case <-s.leader.Done():
			return nil, leader.Status(leader.ErrDeposed)
		}
		if m.err != nil {
			return nil, refused("resource %s: %v", in.Name, m.err)
		}
	}
	out, err := s.one(in.Name)
	if err == nil && m != nil {
		out.Warnings = m.warnings
	}
	return out, err
}

// begin begins a move by request; nil: the resource is there already.
func (s *Service) begin(name, to string, force bool) (*move, error) {
	if err := s.read(); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	name = s.resolve(name)
	r := s.resources[name]
	switch {
	case r == nil:
		return nil, fmt.Errorf("%s: %w", name, fsm.ErrUnknownResource)
	case r.GetSettings().GetStopped():
		return nil, refused("resource %s is stopped", name)
	case r.Node == to && to != "":
		return nil, nil
	case s.moves[name] != nil || s.isProposed(name):
		return nil, fmt.Errorf("resource %s is already being moved: %w", name, leader.ErrNotYet)
	}
	d := s.describeResource(r, time.Now())
	node, excuse := decide.Choose(s.state(), d, to)
	if node == "" {
		return nil, refused("resource %s: %s", name, excuse)
	}
	m := &move{from: r.Node, to: node, why: "requested by an administrator", kind: fsm.Planned, force: force, began: time.Now(), done: make(chan struct{}),
		warnings: s.strandingWarnings(&d, node)}
	s.moves[name] = m
	s.pushAll()
	retry.Wake(s.wake)
	return m, nil
}

// CleanupBroken has broken resources tried again.
func (s *Service) CleanupBroken(ctx context.Context, in *hapb.CleanupBrokenRequest) (*hapb.CleanupBrokenReply, error) {
	only, err := s.named(in.Name)
	s.mu.Lock()
	var entries []*fsmpb.PlaceResource
	for name, r := range s.resources {
		if r.Broken != "" && !s.isProposed(name) && (only == "" || only == name) {
			s.proposed[name] = false
			entries = append(entries, s.entry(name, r.Node, "requested by an administrator", fsm.Mended))
		}
	}
	if err == nil && only != "" && s.resources[only] == nil {
		err = fmt.Errorf("%s: %w", in.Name, fsm.ErrUnknownResource)
	}
	s.mu.Unlock()
	if err != nil {
		return nil, leader.Status(err)
	}
	out := &hapb.CleanupBrokenReply{}
	for _, e := range entries {
		out.Names = append(out.Names, e.Name)
	}
	slices.Sort(out.Names)
	s.place(context.WithoutCancel(ctx), entries)
	return out, nil
}
