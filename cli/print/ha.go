package print

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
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
}

// HAEvent is a move of a resource.
type HAEvent struct {
	Time time.Time `json:"time"`
	From string    `json:"from,omitempty"`
	To   string    `json:"to,omitempty"`
	Why  string    `json:"why"`
}

// NewHA converts the answer of the metadata servers to its view. this is the identity of this host.
func NewHA(reply *hapb.StatusReply, cluster, this string) HA {
	view := HA{Cluster: cluster, Leader: reply.GetLeader(), Waits: reply.GetWaits(), Nodes: []HANode{}, Resources: []HAResource{}}
	leader, names := hostOf(reply.GetLeader()), map[string]string{}
	for _, n := range reply.GetNodes() {
		node := NewHANode(n)
		node.This, node.Deciding = n.GetId() == this, node.Address != "" && node.Address == leader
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

// NewHANode converts a node to its view.
func NewHANode(n *hapb.Node) HANode {
	return HANode{ID: n.GetId(), Name: cmp.Or(n.GetName(), n.GetId()), Address: hostOf(n.GetAddress()), Status: strings.ToLower(n.GetStatus().String()),
		Roles: append([]string{}, n.GetRoles()...), Priority: n.GetPriority(), Resources: n.GetResources(), Joined: time.Unix(n.GetJoinedUnix(), 0).UTC(),
		Silent: float64(n.GetSilentMs()) / 1000, Version: n.GetVersion()}
}

// NewHAResource converts a resource to its view.
func NewHAResource(r *hapb.Resource) HAResource {
	view := HAResource{Name: r.GetName(), Status: strings.ToLower(r.GetStatus().String()), Node: cmp.Or(r.GetNodeName(), r.GetNode()), Reason: r.GetReason(), MovingTo: r.GetMovingTo(),
		Priority: r.GetPriority(), Role: r.GetRole(), Nodes: r.GetNodes(), Parts: []string{}, Generation: r.GetGeneration()}
	for _, p := range r.GetParts() {
		view.Parts = append(view.Parts, partText(p))
	}
	for _, e := range r.GetEvents() {
		view.Events = append(view.Events, HAEvent{Time: time.Unix(e.GetTimeUnix(), 0).UTC(), From: e.GetFrom(), To: e.GetTo(), Why: e.GetWhy()})
	}
	return view
}

func hostOf(address string) string {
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

// HATables writes nodes and resources. If grouped, resources are apart by what becomes of them.
func HATables(w io.Writer, all HA, grouped bool) error {
	all = OneLine(all)
	if all.Cluster != "" {
		fmt.Fprintf(w, "Cluster '%s'\n", all.Cluster)
	}
	fmt.Fprintf(w, "Nodes: %d\nResources: %d\n", len(all.Nodes), len(all.Resources))
	if all.Waits != "" {
		fmt.Fprintf(w, "Nothing is moved now: %s\n", all.Waits)
	}
	if len(all.Nodes) > 0 {
		fmt.Fprintln(w)
		if err := haNodes(w, all.Nodes); err != nil {
			return err
		}
	}
	if !grouped {
		return haResources(w, "", all.Resources)
	}
	for _, group := range []string{"Active", "Broken", "Pool"} {
		of := slices.DeleteFunc(slices.Clone(all.Resources), func(r HAResource) bool { return haGroup(r) != group })
		if err := haResources(w, group+" resources:\n", of); err != nil {
			return err
		}
	}
	return nil
}

// haGroup returns the group of a resource. Those in the pool are on no node.
func haGroup(r HAResource) string {
	switch r.Status {
	case "broken":
		return "Broken"
	case "waiting", "stopped":
		return "Pool"
	}
	return "Active"
}

func haNodes(w io.Writer, nodes []HANode) error {
	rows := make([][]string, 0, len(nodes))
	for _, n := range nodes {
		mark := ""
		if n.This {
			mark = "*"
		}
		if n.Deciding {
			mark += "M"
		}
		roles := cmp.Or(strings.Join(n.Roles, ","), "all")
		if n.Priority < 0 {
			roles += " (spare)"
		}
		rows = append(rows, []string{cmp.Or(mark, " "), cmp.Or(n.Address, "-"), n.Name, n.Status, roles, strconv.Itoa(int(n.Resources))})
	}
	return Table(w, []string{" ", "NODE_IP", "NAME", "STATUS", "ROLES", ">RESOURCES"}, rows)
}

// HARoles writes the roles of nodes.
func HARoles(w io.Writer, nodes []HANode) error {
	rows := make([][]string, 0, len(nodes))
	for _, n := range nodes {
		rows = append(rows, []string{n.Name, cmp.Or(strings.Join(n.Roles, ","), "all")})
	}
	return Table(w, []string{"NAME", "ROLES"}, rows)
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

func haResources(w io.Writer, title string, resources []HAResource) error {
	if len(resources) == 0 {
		return nil
	}
	fmt.Fprint(w, "\n", title)
	rows := make([][]string, 0, len(resources))
	for _, r := range resources {
		where := cmp.Or(r.Node, "-")
		if r.MovingTo != "" {
			where += " -> " + r.MovingTo
		}
		rows = append(rows, []string{r.Name, r.Status, where, r.Reason})
	}
	return Table(w, []string{"RESOURCE", "STATUS", "NODE", "REASON"}, rows)
}

// HADetails writes all about a resource.
func HADetails(w io.Writer, r HAResource) error {
	r = OneLine(r)
	rows := [][]string{{"Resource:", r.Name}, {"Status:", r.Status}, {"Node:", cmp.Or(r.Node, "-")}}
	for _, optional := range [][]string{{"Reason:", r.Reason}, {"Moves to:", r.MovingTo}, {"May be on:", strings.Join(r.Nodes, ", ")}, {"Role:", r.Role}} {
		if optional[1] != "" {
			rows = append(rows, optional)
		}
	}
	if r.Priority != 0 {
		rows = append(rows, []string{"Priority:", strconv.Itoa(int(r.Priority))})
	}
	for _, row := range rows {
		fmt.Fprintf(w, "%-11s%s\n", row[0], row[1])
	}
	for i, p := range r.Parts {
		fmt.Fprintf(w, "%-11s%s\n", []string{"Parts:", ""}[min(i, 1)], p)
	}
	if len(r.Events) == 0 {
		return nil
	}
	fmt.Fprintln(w)
	moves := make([][]string, 0, len(r.Events))
	for _, e := range r.Events {
		moves = append(moves, []string{e.Time.Format(time.DateTime), cmp.Or(e.From, "-"), cmp.Or(e.To, "-"), e.Why})
	}
	return Table(w, []string{"TIME (UTC)", "FROM", "TO", "WHY"}, moves)
}
