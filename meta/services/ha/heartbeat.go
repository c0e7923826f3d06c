package ha

import (
	"context"
	"net"
	"slices"
	"time"
	"unicode/utf8"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
)

// Limits of what a node sends.
const (
	maxLinks    = 256
	maxNetworks = 64
	maxServing  = 4096
	maxText     = 1000
	maxClients  = 4096
	// maxSessions is how many nodes may attend, joined or not.
	maxSessions = 1024
)

// session is a stream of a node. What it has is guarded by Service.mu.
type session struct {
	node    string
	hello   *hapb.Hello
	address string
	push    chan struct{} // holds one: there is something to send
	ended   bool

	lastSeen time.Time
	number   uint64 // of the last message
	links    *hapb.Links
	load     *hapb.Load
	report   *hapb.Report

	lateSince time.Time // since when its messages report late confirmations; zero: the last one did not
	withheld  bool      // the last message has not renewed its lease

	linksChanged time.Time

	orders  *hapb.Orders      // the last ones that were sent
	changed map[string]uint64 // by resource: the number of the orders that had another action for the first time
}

// Attend answers a node as long as it attends this leader.
func (s *Service) Attend(stream grpc.BidiStreamingServer[hapb.FromNode, hapb.ToNode]) error {
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	s.mu.Lock()
	unread := s.nodes == nil
	s.mu.Unlock()
	if unread { // a new leader would answer that the node has not joined
		if err := s.read(); err != nil {
			return leader.Status(err)
		}
	}
	x, err := s.open(stream.Context(), first)
	if err != nil {
		return leader.Status(err)
	}
	defer s.close(x)
	ctx, cancel := context.WithCancelCause(stream.Context())
	defer cancel(nil)
	go func() { cancel(s.receive(stream, x)) }()
	for {
		select {
		case <-x.push:
			if err := s.send(ctx, stream, x); err != nil {
				return leader.Status(err)
			}
		case <-ctx.Done():
			return leader.Status(context.Cause(ctx))
		case <-s.leader.Done():
			return leader.Status(leader.ErrDeposed)
		}
	}
}

// open begins a session, which replaces the node's earlier one.
func (s *Service) open(ctx context.Context, first *hapb.FromNode) (*session, error) {
	h := first.GetHello()
	if !isText(h.GetHostId()) || !isText(h.GetName()) || !isText(h.GetPlace()) || len(h.GetClient()) != fsm.ClientIDSize || len(h.GetVersion()) > maxText {
		return nil, status.Errorf(codes.InvalidArgument, "node %.60q connected without an ID, location, name or client", h.GetName())
	}
	x := &session{node: h.HostId, hello: h, push: make(chan struct{}, 1), changed: map[string]uint64{}}
	if p, ok := peer.FromContext(ctx); ok && p.Addr != nil {
		x.address, _, _ = net.SplitHostPort(p.Addr.String())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.mayConnect(h); err != nil {
		return nil, err
	}
	if old := s.sessions[x.node]; old != nil {
		if old.hello.Incarnation != h.Incarnation {
			s.noteRestart(x.node)
		}
		x.lastSeen, x.lateSince = old.lastSeen, old.lateSince
		old.ended = true
		retry.Wake(old.push)
	}
	s.sessions[x.node] = x
	return x, s.take(x, first)
}

// mayConnect refuses a copy of a machine whose original is alive, and an earlier process. s.mu is
// held.
func (s *Service) mayConnect(h *hapb.Hello) error {
	old := s.sessions[h.HostId]
	switch {
	case old == nil && len(s.sessions) >= maxSessions:
		return status.Errorf(codes.ResourceExhausted, "the maximum of %d connected nodes has been reached", maxSessions)
	case old == nil:
		return nil
	case old.hello.Place == h.Place && old.hello.Incarnation > h.Incarnation:
		return status.Errorf(codes.FailedPrecondition, "node %s: a newer process is already connected", h.Name)
	case old.hello.Place != h.Place && s.leader.NodeLeft(h.HostId) > 0:
		return status.Errorf(codes.Unavailable,
			"node %s: another node with the same ID is active at %s; if this host is a clone, give it a new ID (pstorage host-id --new)",
			h.Name, old.address)
	}
	return nil
}

func (s *Service) close(x *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	x.ended = true
	retry.Wake(s.wake)
}

func (s *Service) receive(stream grpc.BidiStreamingServer[hapb.FromNode, hapb.ToNode], x *session) error {
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		s.mu.Lock()
		err = s.take(x, m)
		s.mu.Unlock()
		if err != nil {
			return err
		}
	}
}

// errReplaced: only the newest stream of a node counts (R16stream).
var errReplaced = status.Error(codes.Aborted, "the node has opened another stream")

// take takes over a message. s.mu is held.
func (s *Service) take(x *session, m *hapb.FromNode) error {
	if x.ended {
		return errReplaced
	}
	if err := checkMessage(x, m); err != nil {
		return err
	}
	if x.withheld = s.withholdsLease(x, m); !x.withheld {
		s.leader.HearNode(x.node)
	}
	x.lastSeen, x.number = time.Now(), m.Number
	if m.Links != nil {
		x.links, x.linksChanged = m.Links, time.Now()
	}
	if m.Load != nil {
		x.load = m.Load
	}
	if m.Report != nil {
		x.report = m.Report
		s.noteClients(x)
		s.proveAddresses(x)
	}
	if m.Links != nil || m.Report != nil {
		retry.Wake(s.wake)
	}
	retry.Wake(x.push)
	return nil
}

func isText(t string) bool { return t != "" && len(t) <= fsm.MaxHost && utf8.ValidString(t) }

func checkMessage(x *session, m *hapb.FromNode) error {
	bad := m.Number <= x.number || len(m.GetLinks().GetLinks()) > maxLinks || len(m.GetReport().GetServing()) > maxServing
	for _, l := range m.GetLinks().GetLinks() {
		bad = bad || max(len(l.GetNetworks()), len(l.GetIsolated())) > maxNetworks
	}
	for _, r := range m.GetReport().GetServing() {
		bad = bad || !isText(r.GetName()) || len(r.GetFailure()) > maxText || len(r.GetClients()) > maxClients ||
			slices.ContainsFunc(r.GetClients(), func(c string) bool { return !isText(c) })
	}
	if bad {
		return status.Errorf(codes.InvalidArgument, "node %s: message %d (after %d) exceeds the limits", x.hello.Name, m.Number, x.number)
	}
	return nil
}

// send confirms the last message, and sends the node's orders if they have changed. The proof that
// this server still leads comes first (R16verify); the orders are made after it, so that a lease is
// never confirmed with orders that were outdated before (R16first).
func (s *Service) send(ctx context.Context, stream grpc.BidiStreamingServer[hapb.FromNode, hapb.ToNode], x *session) error {
	s.mu.Lock()
	m := &hapb.ToNode{Confirmed: x.number}
	if !x.withheld {
		m.HoldMs = uint32(leader.NodeHold.Milliseconds())
	}
	s.mu.Unlock()
	if err := s.leader.Verify(ctx); err != nil {
		return err
	}
	s.mu.Lock()
	if x.ended {
		s.mu.Unlock()
		return errReplaced
	}
	m.Orders = s.renew(x)
	s.mu.Unlock()
	return stream.Send(m)
}

// renew makes the node's orders, and returns them if they differ from the last ones. s.mu is held.
func (s *Service) renew(x *session) *hapb.Orders {
	next := s.ordersFor(x.node)
	if x.orders != nil {
		next.Number = x.orders.Number
		if proto.Equal(next, x.orders) {
			return nil
		}
	}
	next.Number++
	before, now := actionsOf(x.orders), actionsOf(next)
	for name := range s.resources {
		was, had := before[name]
		if is, has := now[name]; has != had || is != was {
			x.changed[name] = next.Number
		}
	}
	x.orders = next
	return next
}

func actionsOf(o *hapb.Orders) map[string]hapb.Order_Action {
	out := make(map[string]hapb.Order_Action, len(o.GetOrders()))
	for _, one := range o.GetOrders() {
		out[one.Resource.Name] = one.Action
	}
	return out
}

// noOrder stands for a resource that the orders do not name.
const noOrder = hapb.Order_Action(-1)

func actionOf(o *hapb.Orders, name string) hapb.Order_Action {
	i := slices.IndexFunc(o.GetOrders(), func(o *hapb.Order) bool { return o.Resource.Name == name })
	if i < 0 {
		return noOrder
	}
	return o.Orders[i].Action
}

// serving returns what a node has last reported of a resource, nil if that is nothing. s.mu is
// held.
func (x *session) serving(name string) *hapb.Serving {
	all := x.report.GetServing()
	if i := slices.IndexFunc(all, func(r *hapb.Serving) bool { return r.Name == name }); i >= 0 {
		return all[i]
	}
	return nil
}

// follows tells whether the last report was made with the present order for a resource known
// (R16orders). s.mu is held.
func (x *session) follows(name string) bool {
	return x.orders != nil && x.report.GetOrders() >= x.changed[name]
}
