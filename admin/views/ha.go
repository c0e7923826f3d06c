package views

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"pstorage/meta/hapb"
)

// HA is the state of high availability.
type HA struct {
	Cluster   string       `json:"cluster,omitempty"`
	Leader    string       `json:"leader"`          // address of the metadata server that decides
	Waits     string       `json:"waits,omitempty"` // why nothing is moved now
	Nodes     []HANode     `json:"nodes"`
	Resources []HAResource `json:"resources"`
}

// HANode is a host that takes part.
type HANode struct {
	ID        string    `json:"id"`
	Name      string    `json:"name"`
	Address   string    `json:"address"`
	Status    string    `json:"status"`
	Roles     []string  `json:"roles"` // kinds of resources that it takes; none: all
	Priority  int32     `json:"priority"`
	Resources uint32    `json:"resources"`
	This      bool      `json:"this"`     // the command runs there
	Deciding  bool      `json:"deciding"` // the leading metadata server runs there
	Joined    time.Time `json:"joined"`
	Silent    float64   `json:"silent_seconds"` // since its last message
	Version   string    `json:"version,omitempty"`
}

// HAResource is something that is served by one node at a time.
type HAResource struct {
	Name       string    `json:"name"`
	Status     string    `json:"status"`
	Node       string    `json:"node,omitempty"` // its name
	MovingTo   string    `json:"moving_to,omitempty"`
	Reason     string    `json:"reason,omitempty"`
	Priority   int32     `json:"priority"`
	Role       string    `json:"role,omitempty"`
	Nodes      []string  `json:"nodes,omitempty"` // where it may be; none: anywhere
	Parts      []string  `json:"parts"`           // in the order in which they start
	Generation uint64    `json:"generation"`
	Events     []HAEvent `json:"events,omitempty"`
	Targets    []string  `json:"targets,omitempty"` // the iSCSI targets that share its addresses
}

// HAEvent is a move of a resource.
type HAEvent struct {
	Time time.Time `json:"time"`
	From string    `json:"from,omitempty"`
	To   string    `json:"to,omitempty"`
	Why  string    `json:"why"`
}

// HAMove is the result of moving a resource off its node.
type HAMove struct {
	Resource string `json:"resource"`
	Node     string `json:"node,omitempty"`  // where it is now; empty: it has stayed
	Error    string `json:"error,omitempty"` // why
}

// NewHA converts the answer of the metadata servers to its view. this is the identity of this host.
func NewHA(reply *hapb.StatusReply, cluster, this string) HA {
	view := HA{Cluster: cluster, Leader: reply.GetLeader(), Waits: reply.GetWaits(), Nodes: []HANode{}, Resources: []HAResource{}}
	leader, names := HostOf(reply.GetLeader()), map[string]string{}
	for _, n := range reply.GetNodes() {
		node := NewHANode(n)
		node.This, node.Deciding = n.GetId() == this, leader != "" && hasAddress(n, leader)
		names[n.GetId()] = node.Name
		view.Nodes = append(view.Nodes, node)
	}
	for _, r := range reply.GetResources() {
		resource := NewHAResource(r)
		resource.MovingTo = cmp.Or(names[r.GetMovingTo()], r.GetMovingTo())
		view.Resources = append(view.Resources, resource)
	}
	slices.SortFunc(view.Nodes, func(a, b HANode) int { return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID)) })
	slices.SortFunc(view.Resources, func(a, b HAResource) int { return cmp.Compare(a.Name, b.Name) })
	return view
}

// hasAddress reports whether a node has an IP address. It need not connect from the address on
// which its servers listen.
func hasAddress(n *hapb.Node, ip string) bool {
	return HostOf(n.GetAddress()) == ip || slices.ContainsFunc(n.GetLinks().GetLinks(), func(l *hapb.Link) bool {
		return slices.ContainsFunc(l.GetNetworks(), func(prefix string) bool { return strings.HasPrefix(prefix, ip+"/") })
	})
}

// NewHANode converts a node to its view.
func NewHANode(n *hapb.Node) HANode {
	return HANode{ID: n.GetId(), Name: cmp.Or(n.GetName(), n.GetId()), Address: HostOf(n.GetAddress()), Status: strings.ToLower(n.GetStatus().String()),
		Roles: append([]string{}, n.GetRoles()...), Priority: n.GetPriority(), Resources: n.GetResources(), Joined: time.Unix(n.GetJoinedUnix(), 0).UTC(),
		Silent: float64(n.GetSilentMs()) / 1000, Version: n.GetVersion()}
}

// NewHAResource converts a resource to its view.
func NewHAResource(r *hapb.Resource) HAResource {
	view := HAResource{Name: r.GetName(), Status: strings.ToLower(r.GetStatus().String()),
		Node: cmp.Or(r.GetNodeName(), r.GetNode()), Reason: r.GetReason(), MovingTo: r.GetMovingTo(),
		Targets: r.GetTargets(), Priority: r.GetPriority(), Role: r.GetRole(), Nodes: r.GetNodes(), Parts: Map(r.GetParts(), partText), Generation: r.GetGeneration()}
	for _, e := range r.GetEvents() {
		view.Events = append(view.Events, HAEvent{Time: time.Unix(e.GetTimeUnix(), 0).UTC(), From: e.GetFrom(), To: e.GetTo(), Why: e.GetWhy()})
	}
	return view
}

// HostOf returns an address without its port.
func HostOf(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// partText writes a part as the flag that adds it, without its dashes.
func partText(p *hapb.Part) string {
	switch x := p.GetPart().(type) {
	case *hapb.Part_Volume:
		return "volume " + x.Volume
	case *hapb.Part_Target:
		return "target " + x.Target
	case *hapb.Part_TargetsAt:
		return "targets at " + x.TargetsAt
	case *hapb.Part_Export:
		return "export " + x.Export
	case *hapb.Part_Mount:
		m := x.Mount
		return strings.TrimRight(strings.Join([]string{"mount " + m.GetVolume(), m.GetAt(), m.GetType(), m.GetOptions()}, ":"), ":")
	case *hapb.Part_Address:
		return "address " + x.Address
	case *hapb.Part_Unit:
		return "unit " + x.Unit
	case *hapb.Part_Script:
		return "script " + x.Script
	}
	return "unknown"
}

// HARole is a role that resources need, or nodes have.
type HARole struct {
	Role      string   `json:"role"`
	Resources int      `json:"resources"` // that need it
	Nodes     []string `json:"nodes"`     // names of those that have it, or take anything
}

// NewHARoles returns all roles, by name. Upper and lower case are the same.
func NewHARoles(reply *hapb.StatusReply) []HARole {
	known := map[string]int{"iscsi": 0, "nbd": 0, "other": 0}
	for _, n := range reply.GetNodes() {
		for _, role := range n.GetRoles() {
			known[strings.ToLower(role)] += 0
		}
	}
	for _, r := range reply.GetResources() {
		known[strings.ToLower(r.GetRole())]++
	}
	delete(known, "") // of an earlier version
	roles := make([]HARole, 0, len(known))
	for _, name := range slices.Sorted(maps.Keys(known)) {
		role := HARole{Role: name, Resources: known[name], Nodes: []string{}}
		for _, n := range reply.GetNodes() {
			if len(n.GetRoles()) == 0 || slices.ContainsFunc(n.GetRoles(), func(has string) bool { return strings.EqualFold(has, name) }) {
				role.Nodes = append(role.Nodes, cmp.Or(n.GetName(), n.GetId()))
			}
		}
		roles = append(roles, role)
	}
	return roles
}
