package ha

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/monitoring/health"
	"pstorage/meta/services/ha/decide"
)

// Status describes all nodes and resources, or one resource.
func (s *Service) Status(_ context.Context, in *hapb.StatusRequest) (*hapb.StatusReply, error) {
	if err := s.read(); err != nil {
		return nil, leader.Status(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out := &hapb.StatusReply{Waits: s.waits}
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		out.Nodes = append(out.Nodes, s.describe(id))
	}
	only := s.resolve(in.Resource)
	for _, name := range slices.Sorted(maps.Keys(s.resources)) {
		if only == "" || only == name {
			out.Resources = append(out.Resources, s.full(s.resources[name], in.Events))
		}
	}
	return out, nil
}

func (s *Service) nodeOut(id string) *hapb.Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes[id] == nil {
		return &hapb.Node{Id: id} // it has left meanwhile
	}
	return s.describe(id)
}

func (s *Service) one(name string) (*hapb.Resource, error) {
	if err := s.read(); err != nil {
		return nil, leader.Status(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.resources[s.resolve(name)]
	if r == nil {
		return &hapb.Resource{Name: name}, nil // no node takes part, or it was deleted meanwhile
	}
	return s.full(r, true), nil
}

// describe describes a node. s.mu is held.
func (s *Service) describe(id string) *hapb.Node {
	n := s.nodes[id]
	set := n.GetSettings()
	out := &hapb.Node{Id: id, Name: set.GetName(), Roles: set.GetRoles(), Priority: set.GetPriority(), Drained: n.Drained, JoinedUnix: set.GetJoined()}
	for _, r := range s.resources {
		if s.occupies(r, id) {
			out.Resources++
		}
	}
	if x := s.sessions[id]; x != nil {
		out.Address, out.Links, out.Load, out.Version = x.address, x.links, x.load, x.hello.Version
		out.SilentMs = uint32(min(time.Since(x.lastSeen).Milliseconds(), 1<<31))
	}
	switch {
	case s.life(id) != decide.Alive:
		out.Status = hapb.Node_SILENT
	case n.Drained && out.Resources > 0:
		out.Status = hapb.Node_DRAINING
	case n.Drained:
		out.Status = hapb.Node_DRAINED
	default:
		out.Status = hapb.Node_ACTIVE
	}
	return out
}

// occupies tells whether a resource is on a node. One that is not to run is not, once the node has
// stopped it. s.mu is held.
func (s *Service) occupies(r *fsmpb.Resource, node string) bool {
	if r.Node != node || !r.GetSettings().GetStopped() {
		return r.Node == node
	}
	x := s.sessions[node]
	return x != nil && !x.ended && x.serving(r.Name).GetState() != hapb.Serving_STOPPED
}

// full describes a resource. s.mu is held.
func (s *Service) full(r *fsmpb.Resource, events bool) *hapb.Resource {
	out, set := s.brief(r), r.GetSettings()
	out.Nodes, out.Priority, out.Role, out.Stopped, out.NodeName = set.GetNodes(), set.GetPriority(), roleOf(r), set.GetStopped(), s.nameOf(r.Node)
	out.Status, out.Reason = s.statusOf(r)
	out.Targets = s.targets[r.Name].shared
	if m := s.moves[r.Name]; m != nil {
		out.MovingTo = m.to
	}
	if out.Events = nil; events {
		out.Events = s.eventsOut(r.Events)
	}
	return out
}

// statusOf returns the state of a resource, and what is the matter. s.mu is held.
func (s *Service) statusOf(r *fsmpb.Resource) (hapb.Resource_Status, string) {
	x := s.sessions[r.Node]
	var last *hapb.Serving
	if x != nil && s.life(r.Node) == decide.Alive {
		last = x.serving(r.Name)
	}
	serves := last.GetState() == hapb.Serving_SERVING || last.GetState() == hapb.Serving_KEPT
	switch {
	case r.GetSettings().GetStopped():
		return hapb.Resource_STOPPED, ""
	case r.Broken != "":
		return hapb.Resource_BROKEN, r.Broken
	case s.moves[r.Name] != nil:
		return hapb.Resource_MOVING, s.moves[r.Name].why
	case serves && len(s.unplugged(r)) >= max(len(addressesOf(r)), 1):
		return hapb.Resource_WAITING, cmp.Or(s.waiting[r.Name], s.impairment(r))
	case serves && s.storage.isStalled(r.Name):
		return hapb.Resource_ACTIVE, "its I/O is stalled; run pstorage stat for the cause"
	case serves:
		return hapb.Resource_ACTIVE, cmp.Or(s.waiting[r.Name], s.impairment(r), s.pinned(r))
	case s.waiting[r.Name] != "":
		return hapb.Resource_WAITING, s.waiting[r.Name]
	}
	if r.Node == "" {
		return hapb.Resource_STARTING, "it will be assigned to a node shortly"
	}
	return hapb.Resource_STARTING, cmp.Or(last.GetFailure(), "node "+s.nameOf(r.Node)+" has not started it yet")
}

// pinned says why a resource that its node serves cannot fail over: one of its addresses is in the
// host's own network configuration. It is empty if none is. s.mu is held.
func (s *Service) pinned(r *fsmpb.Resource) string {
	own := s.own(s.sessions[r.Node])
	for _, ip := range addressesOf(r) {
		if slices.Contains(own, ip) {
			return fmt.Sprintf("it cannot fail over because address %s is a fixed address of host %s; use an unassigned address",
				ip, s.nameOf(r.Node))
		}
	}
	return ""
}

// impairment says which address a served resource lacks; empty: none. s.mu is held.
func (s *Service) impairment(r *fsmpb.Resource) string {
	if all := s.unplugged(r); len(all) > 0 {
		return fmt.Sprintf("node %s has no working interface in the network of %s", s.nameOf(r.Node), all[0])
	}
	if last := s.sessions[r.Node].serving(r.Name); last.GetState() == hapb.Serving_SERVING {
		return last.Failure
	}
	return ""
}

// unplugged returns the addresses of a served resource to whose networks its node has no link. A
// network in which nobody answers the node may still carry its clients. s.mu is held.
func (s *Service) unplugged(r *fsmpb.Resource) (all []netip.Addr) {
	up, _ := s.sessions[r.Node].networks()
	for _, p := range r.GetSettings().GetParts() {
		ip, err := fsm.PartAddress(p)
		if p.Kind != fsm.AddressPart || err != nil || ip.IsLoopback() || strings.Contains(p.Name, "%") {
			continue
		}
		if !inNetworks(up, ip) {
			all = append(all, ip)
		}
	}
	return all
}

// Conditions reports to the cluster's health what users wait for.
func (s *Service) Conditions(v *fsm.View, add func(health.Condition)) {
	sharedVolumes(v, add)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unapprovedNodes(add)
	outlook := "Resources fail over to other nodes where possible"
	if s.shutDown {
		outlook = "Resources do not fail over until the shutdown has ended"
	}
	for id, n := range s.nodes {
		if s.life(id) == decide.Dead {
			add(health.Condition{Code: catalog.HANodeSilent, Kind: health.Host, Object: n.GetSettings().GetName(), Planned: n.Drained,
				What:   "{is|are} not sending HA heartbeats. " + outlook,
				Advice: "start pstorage-targetd on the host; if the host is permanently lost, run pstorage host remove " + n.GetSettings().GetName()})
		}
	}
	s.isolatedNodes(add)
	s.nodesWithoutStorage(add)
	s.unpluggedPortals(add)
	live, unplugged := s.liveNodes(), map[string]netip.Addr{}
	for name, r := range s.resources {
		c := health.Condition{Kind: health.Resource, Object: name}
		switch status, why := s.statusOf(r); {
		case s.stopObstacle(r) != "":
			c.Code, c.Severity = catalog.HAResourceWaiting, health.Blocked
			c.What = "{is|are} waiting for a stop on node " + s.nameOf(r.Node) + ", which must precede the failover: " + s.stopObstacle(r)
			c.Advice = `fix the cause, or run "systemctl reboot" on ` + s.nameOf(r.Node)
			if status == hapb.Resource_BROKEN {
				c.Code = catalog.HAResourceBroken
			}
		case status == hapb.Resource_BROKEN:
			c.Code, c.Severity, c.What = catalog.HAResourceBroken, health.Blocked, "{is|are} broken: "+why
		case status == hapb.Resource_WAITING:
			c.Code, c.Severity, c.What = catalog.HAResourceWaiting, health.Blocked, "{is|are} waiting for a node: "+why
			c.Advice = c.Code.Row().Remedy
		default:
			if status == hapb.Resource_ACTIVE {
				s.addressConditions(r, live, unplugged, add)
			}
			if _, fails := s.failing[name]; !fails {
				continue
			}
			c.Code, c.Severity = catalog.HAResourceWaiting, health.Blocked
			c.What = "{has|have} failed on node " + s.nameOf(r.Node) + ": " + s.failure(r)
		}
		add(c)
	}
	s.unpluggedStandbys(unplugged, add)
}

// unapprovedNodes reports the nodes that some targets cannot fail over to. s.mu is held.
func (s *Service) unapprovedNodes(add func(health.Condition)) {
	for _, n := range s.nodes {
		if set := n.GetSettings(); set.GetUnapproved() && s.hasSecrets() {
			add(health.Condition{Code: catalog.HANodeUnapproved, Kind: health.Host, Object: set.GetName(),
				What:   "{has|have} joined without the admin role and cannot take over targets with CHAP accounts",
				Advice: "approve the node from a host with the admin role: shaman set-roles " + cmp.Or(strings.Join(set.GetRoles(), ","), "all") + " -N " + set.GetName()})
		}
	}
}

// sharedVolumes reports resources that lock each other out once they are on different nodes.
func sharedVolumes(v *fsm.View, add func(health.Condition)) {
	if len(v.ServingNodes()) == 0 {
		return
	}
	for volume, names := range v.SharedVolumes() {
		for _, name := range names {
			add(health.Condition{Code: catalog.HAVolumeShared, Kind: health.Resource, Object: name,
				What: "{shares|share} " + volume + " with another resource, but only one host at a time can open it"})
		}
	}
}
