package admin

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
)

// HAPrefix begins the names of the cluster's parameters of high availability.
const HAPrefix = "ha."

// AnyRole stands for a node without roles of its own: it takes resources of all kinds.
const AnyRole = "all"

// callHA sends one request to the service of high availability, and explains its error.
func callHA[R, T any](ctx context.Context, c *Client, method rpc[hapb.HAClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		reply, err = method(conn.HA, ctx, request)
		return c.explainHA(err)
	})
	return reply, err
}

func (c *Client) explainHA(err error) error {
	switch status.Code(err) {
	case codes.Aborted:
		return reword(err, Refused, "%s", serverMessage(err))
	case codes.InvalidArgument:
		return reword(err, Invalid, "%s", serverMessage(err))
	}
	return c.explainNamed("high availability", err)
}

// HANodeRef selects a host that takes part in high availability, by one of its fields. The zero
// value selects this host.
type HANodeRef struct {
	Name    string // its name or ID
	Address string // its IP address
}

func (r HANodeRef) matches(n views.HANode) bool {
	return r.Address != "" && n.Address == r.Address || r.Name != "" && (n.ID == r.Name || n.Name == r.Name)
}

// haNodeName returns the ID or name of the selected node.
func (c *Client) haNodeName(ctx context.Context, node HANodeRef) (string, error) {
	switch {
	case node.Name != "":
		return node.Name, nil
	case node.Address == "":
		host, err := c.ThisHost()
		return cmp.Or(host.ID, host.Name), err
	}
	reply, err := callHA(ctx, c, hapb.HAClient.Status, &hapb.StatusRequest{})
	if err != nil {
		return "", err
	}
	for _, n := range views.NewHA(reply, "", "").Nodes {
		if node.matches(n) {
			return n.ID, nil
		}
	}
	return "", Errorf(NotFound, "no high availability member has the address %s; run \"shaman stat\" to list the members", node.Address)
}

// haNode returns the selected node, and the resources of all nodes.
func (c *Client) haNode(ctx context.Context, node HANodeRef, events bool) (*hapb.Node, []*hapb.Resource, error) {
	name, err := c.haNodeName(ctx, node)
	if err != nil {
		return nil, nil, err
	}
	reply, err := callHA(ctx, c, hapb.HAClient.Status, &hapb.StatusRequest{Events: events})
	if err != nil {
		return nil, nil, err
	}
	for _, n := range reply.GetNodes() {
		if n.GetId() == name || n.GetName() == name {
			return n, reply.GetResources(), nil
		}
	}
	return nil, nil, Errorf(NotFound, "host %s has not joined high availability; run \"shaman join\" on it", name)
}

// HAStatus returns the nodes and their resources: all of them, unless only selects a node.
func (c *Client) HAStatus(ctx context.Context, only HANodeRef) (view views.HA, err error) {
	host, err := c.ThisHost()
	if err != nil {
		return view, err
	}
	reply, err := callHA(ctx, c, hapb.HAClient.Status, &hapb.StatusRequest{})
	if err != nil {
		return view, err
	}
	if view = views.NewHA(reply, c.config.Cluster, host.ID); only == (HANodeRef{}) {
		return view, nil
	}
	view.Nodes = slices.DeleteFunc(view.Nodes, func(n views.HANode) bool { return !only.matches(n) })
	if len(view.Nodes) == 0 {
		return view, Errorf(NotFound, "the host is not a high availability member; run \"shaman stat\" to list the members")
	}
	view.Resources = slices.DeleteFunc(view.Resources, func(r views.HAResource) bool { return r.Node != view.Nodes[0].Name })
	return view, nil
}

// HARoles returns the roles that resources need or nodes have.
func (c *Client) HARoles(ctx context.Context) ([]views.HARole, error) {
	reply, err := callHA(ctx, c, hapb.HAClient.Status, &hapb.StatusRequest{})
	return views.NewHARoles(reply), err
}

// HAConfig sets the given parameters of high availability, and returns all of them. HAPrefix may
// be omitted from a name. An empty value restores the default.
func (c *Client) HAConfig(ctx context.Context, set map[string]string) (map[string]string, error) {
	request := &metapb.SetConfigRequest{Set: map[string]string{}}
	for name, value := range set {
		request.Set[HAPrefix+strings.TrimPrefix(name, HAPrefix)] = value
	}
	reply, err := callMeta(ctx, c, metapb.MetaClient.SetConfig, request)
	maps.DeleteFunc(reply.GetConfig(), func(name, _ string) bool { return !strings.HasPrefix(name, HAPrefix) })
	return reply.GetConfig(), c.Explain("parameters", err)
}
