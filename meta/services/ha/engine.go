package ha

import (
	"context"
	"errors"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/services/ha/decide"
)

const (
	// pollInterval is how often the engine looks, at least. What others change in the log is noticed
	// as late as that.
	pollInterval = 250 * time.Millisecond
	// proposeTimeout limits each entry.
	proposeTimeout = 10 * time.Second
)

// run decides until the leader ends.
func (s *Service) run() {
	defer close(s.done)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		select {
		case <-s.leader.Done():
			cancel()
		case <-ctx.Done():
		}
	}()
	for ctx.Err() == nil {
		s.round(ctx)
		timer := time.NewTimer(s.pause())
		select {
		case <-s.wake:
		case <-timer.C:
		case <-ctx.Done():
		}
		timer.Stop()
	}
}

// pause returns how long there is nothing to do: at most until the next node's lease is over.
func (s *Service) pause() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := pollInterval
	for node := range s.nodes {
		if left := s.leader.NodeLeft(node); left > 0 {
			next = min(next, left)
		}
	}
	return next
}

// round looks once, and does what is to be done.
func (s *Service) round(ctx context.Context) {
	if err := s.read(); err != nil {
		s.log.Warn("HA: cannot read the metadata", "error", err)
		return
	}
	s.mu.Lock()
	attendances := s.attendances()
	s.peers = s.choosePeers()
	entries := append(s.advance(), s.decide()...)
	for _, e := range entries {
		s.proposed[e.Name] = e.Event.To != e.Event.From
	}
	s.pushAll()
	s.leader.Evict(s.evictions())
	s.leader.KeepReplicas(s.leavingCutOffNodes())
	dead := s.deadMachines()
	s.mu.Unlock()
	for _, name := range dead {
		s.leader.MachineSilent(name)
	}
	s.recordAttendance(ctx, attendances)
	s.place(ctx, entries)
}

// deadMachines returns the names of the machines whose nodes are dead. s.mu is held.
func (s *Service) deadMachines() (names []string) {
	for id := range s.nodes {
		if s.life(id) == decide.Dead {
			names = append(names, s.nameOf(id))
			if x := s.sessions[id]; x != nil && x.hello.Name != s.nameOf(id) {
				names = append(names, x.hello.Name)
			}
		}
	}
	return names
}

// pushAll has all nodes get their orders, as far as they have changed. s.mu is held.
func (s *Service) pushAll() {
	for _, x := range s.sessions {
		if next := s.ordersFor(x.node); x.orders != nil {
			next.Number = x.orders.Number
			if proto.Equal(next, x.orders) {
				continue
			}
		}
		retry.Wake(x.push)
	}
}

// attendances returns what the log has to note of nodes that attend: the leases of their clients
// end with theirs from now on (R1node). A node knows that it has joined when it reports so. s.mu is
// held.
func (s *Service) attendances() (out []*fsmpb.SetServingNode) {
	for id, x := range s.sessions {
		n := s.nodes[id]
		if n == nil || x.ended || !x.orders.GetJoined() || x.report.GetOrders() == 0 {
			continue
		}
		a := &fsmpb.Attendance{Client: x.hello.Client, Incarnation: x.hello.Incarnation, Connections: s.connections(x)}
		for _, ip := range s.own(x) {
			a.Addresses = append(a.Addresses, ip.String())
		}
		if !proto.Equal(a, n.Attendance) {
			out = append(out, &fsmpb.SetServingNode{Id: id, Attendance: a})
		}
	}
	return out
}

// own returns the addresses that a host has by itself.
func (s *Service) own(x *session) (out []netip.Addr) {
	for _, l := range x.links.GetLinks() {
		for _, p := range prefixes(l.GetNetworks()) {
			if !p.Addr().IsLoopback() && !p.Addr().IsLinkLocalUnicast() && len(out) < maxNetworks {
				out = append(out, p.Addr().Unmap())
			}
		}
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

func (s *Service) recordAttendance(ctx context.Context, all []*fsmpb.SetServingNode) {
	for _, c := range all {
		if _, err := s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetServingNode{SetServingNode: c}}); err != nil && ctx.Err() == nil {
			s.log.Warn("HA: cannot store a node's report", "node", c.Id, "error", err)
		}
	}
	if len(all) > 0 {
		s.leader.BindClients()
	}
}

func (s *Service) propose(ctx context.Context, c *fsmpb.Command) (any, error) {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	return s.leader.Propose(ctx, c)
}

// outcome is what has become of a decision.
type outcome struct {
	*fsmpb.PlaceResource
	event *fsmpb.ResourceEvent // as it was proposed
	err   error
}

// place commits decisions, all at the same time. Their outcomes are taken over as they come, those
// that have come meanwhile together. ctx must not end before this leader does.
func (s *Service) place(ctx context.Context, entries []*fsmpb.PlaceResource) {
	if len(entries) == 0 {
		return
	}
	outcomes := make(chan outcome, len(entries))
	for _, e := range entries {
		go func() { outcomes <- s.commitOne(ctx, e) }()
	}
	for left := len(entries); left > 0; {
		some := []outcome{<-outcomes}
		for len(outcomes) > 0 {
			some = append(some, <-outcomes)
		}
		left -= len(some)
		s.takeOver(some)
	}
	retry.Wake(s.wake)
}

// commitOne commits one decision. It returns when the outcome is known, or this leader has ended.
func (s *Service) commitOne(ctx context.Context, e *fsmpb.PlaceResource) outcome {
	out := outcome{PlaceResource: e, event: proto.CloneOf(e.Event)}
	_, out.err = s.propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_PlaceResource{PlaceResource: e}})
	for errors.Is(out.err, leader.ErrDeposed) && s.leader.Barrier(ctx) != nil {
		if !retry.Wait(s.leader.Done(), pollInterval) {
			return out
		}
	}
	return out
}

// takeOver has the nodes know what was decided. If this leader has ended, the next one knows, and
// the nodes are told nothing (R16proof).
func (s *Service) takeOver(all []outcome) {
	select {
	case <-s.leader.Done():
		return
	default:
	}
	if s.read() != nil {
		return // the machine is broken: this server leads no more
	}
	s.mu.Lock()
	for _, e := range all {
		delete(s.proposed, e.Name)
		delete(s.failing, e.Name)
		if e.err == nil {
			s.note(e.Name, e.event)
		}
		s.placed(e.Name, e.err)
	}
	s.pushAll()
	s.mu.Unlock()
	s.moved()
}

// note logs a decision. s.mu is held.
func (s *Service) note(resource string, e *fsmpb.ResourceEvent) {
	s.tally.count(e.Kind)
	s.report(resource, e)
	level, what := s.log.Info, "moving resource to another node"
	switch e.Kind {
	case fsm.Broke:
		level, what = s.log.Error, "resource is broken"
	case fsm.Lost, fsm.Unfit:
		level = s.log.Warn
	case fsm.Mended:
		what = "resource is no longer marked as broken"
	}
	level(what, "resource", resource, "from", s.nameOf(e.From), "to", s.nameOf(e.To), "reason", e.Why)
}

// decide returns the entries for what should change at once, and begins the moves that need the
// present node to stop first. s.mu is held.
func (s *Service) decide() (out []*fsmpb.PlaceResource) {
	s.watchFailures()
	s.watchStorage()
	out = s.recoveries()
	state := s.state()
	state.ShutDown = s.shutDown
	result := decide.Decide(state)
	if result.Waits != "" && s.waits == "" {
		s.log.Warn("failover is suspended", "reason", result.Waits)
		s.leader.Report(events.Event{Code: "ha-waits", What: "failover from unreachable nodes is suspended: " + result.Waits})
	}
	s.waiting, s.waits = result.Waiting, result.Waits
	for _, d := range result.Decisions {
		if m := s.moves[d.Resource]; m != nil && d.Kind == decide.Drain {
			continue
		} else if m != nil {
			s.end(d.Resource, m, errors.New(d.Why))
		}
		if d.Kind != decide.Break {
			s.last = d.To
		}
		switch d.Kind {
		case decide.Drain:
			s.moves[d.Resource] = &move{to: d.To, from: d.From, why: d.Why, kind: fsm.Planned, drain: true, began: time.Now()}
		case decide.Unfit:
			s.moves[d.Resource] = &move{to: d.To, from: d.From, why: d.Why, kind: fsm.Unfit, force: true,
				broken: s.resources[d.Resource].Broken != "", began: time.Now()}
		case decide.Isolated, decide.Unstable, decide.Stalled, decide.Stranded: // the node may have the resource again later
			s.moves[d.Resource] = &move{to: d.To, from: d.From, why: d.Why, kind: fsm.Lost, force: true,
				stalled: d.Kind == decide.Stalled, network: d.Kind != decide.Unstable, began: time.Now()}
		case decide.Break:
			e := s.entry(d.Resource, d.To, d.Why, fsm.Broke)
			e.Broken = d.Why
			out = append(out, e)
		case decide.Lost:
			out = append(out, s.entry(d.Resource, d.To, d.Why, fsm.Lost))
		case decide.Place:
			out = append(out, s.entry(d.Resource, d.To, d.Why, fsm.Placed))
		}
	}
	return out
}

// entry makes the entry for a decision about a resource as it is now. s.mu is held.
func (s *Service) entry(name, to, why string, kind uint32) *fsmpb.PlaceResource {
	r := s.resources[name]
	return &fsmpb.PlaceResource{Name: name, Generation: r.Generation,
		Event: &fsmpb.ResourceEvent{Time: time.Now().Unix(), From: r.Node, To: to, Why: why, Kind: kind}}
}

// state describes everything for package decide. s.mu is held.
func (s *Service) state() decide.State {
	out := decide.State{Mode: decide.Mode(s.settings.ServeMode), Last: s.last, MostMoves: s.settings.ServeMoves, Probed: len(s.storage.probed)}
	for id, n := range s.nodes {
		out.Nodes = append(out.Nodes, s.describeNode(id, n))
	}
	for name, r := range s.resources {
		d := s.describeResource(r, time.Now().Add(-s.settings.ServePeriod))
		if since, fails := s.failing[name]; fails && time.Since(since) >= failureTimeout(r) {
			d.Failure = s.failure(r)
			if d.Failure == "" {
				d.Failure = "no reason was reported"
			}
		}
		d.Stalled, d.Awaited = s.storage.isStalled(name), s.storage.stalls[name].awaited
		if x := s.stranded[name]; time.Since(x.since) >= strandedTimeout {
			d.WantedOn = x.hosts
		}
		d.Restarts = s.restartsSince(r.Node, arrival(r))
		if d.Stayed = time.Since(arrival(r)); arrival(r).After(time.Now().Add(time.Second)) { // another leader's date was ahead
			d.Stayed = time.Since(s.began)
		}
		d.Stopped = d.Stopped || s.moves[name].busy() || s.isProposed(name) || s.hasRecovered(r) // it is being taken care of
		out.Resources = append(out.Resources, d)
	}
	return out
}

func (s *Service) describeNode(id string, n *fsmpb.ServingNode) decide.Node {
	out := decide.Node{ID: id, Name: n.GetSettings().GetName(), Life: s.life(id), Drained: n.Drained,
		Priority: n.GetSettings().GetPriority(), Roles: n.GetSettings().GetRoles()}
	out.Unapproved = n.GetSettings().GetUnapproved()
	for _, text := range n.GetAttendance().GetAddresses() {
		if ip, err := netip.ParseAddr(text); err == nil {
			out.Own = append(out.Own, ip)
		}
	}
	out.Restarts = s.restartsSince(id, time.Time{})
	x := s.sessions[id]
	if x == nil {
		out.Silent = time.Since(s.began)
		return out
	}
	out.Silent, out.Requests, out.Bytes = time.Since(x.lastSeen), x.load.GetRequests(), x.load.GetBytes()
	out.Networks, out.Isolated = x.networks()
	out.Reached, out.Missed = s.storage.settledReach(x)
	out.Changing = time.Since(x.linksChanged) < settleTime
	return out
}

// describeResource describes a resource, with what has happened to it since some time. s.mu is
// held.
func (s *Service) describeResource(r *fsmpb.Resource, since time.Time) decide.Resource {
	set := r.GetSettings()
	out := decide.Resource{Name: r.Name, Role: roleOf(r), Node: r.Node, Nodes: set.GetNodes(),
		Priority: set.GetPriority(), Stopped: set.GetStopped(), Broken: r.Broken != "",
		Addresses: addressesOf(r), HasSecrets: s.targets[r.Name].secrets, Fixed: s.targets[r.Name].fixed,
		MissingPaths: s.missingPaths[r.Name]}
	for _, e := range r.Events {
		switch {
		case e.Kind == fsm.Mended:
			out.Moves, out.Unfit = 0, nil
		case e.Time < since.Unix():
		case e.Kind == fsm.Unfit:
			out.Unfit = append(out.Unfit, e.From)
			out.Moves++
		case e.NetworkFault:
			out.Moves++
		}
	}
	return out
}

// roleOf returns the role that a node needs for a resource: by default its kind.
func roleOf(r *fsmpb.Resource) string {
	if role := r.GetSettings().GetRole(); role != "" {
		return role
	}
	if kind, _, is := strings.Cut(r.Name, ":"); is && (kind+":" == fsm.TargetResource || kind+":" == fsm.ExportResource) {
		return kind
	}
	return "other"
}
