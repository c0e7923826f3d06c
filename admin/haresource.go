package admin

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/views"
	"pstorage/ha/address"
	"pstorage/internal/retry"
	"pstorage/meta/hapb"
)

// resourceStopTimeout is how long DeleteResource waits until a resource has stopped.
const resourceStopTimeout = 2 * time.Minute

// ParseResourcePart parses a part of a resource: a volume, a mount (VOLUME:DIR[:TYPE[:OPTIONS]]),
// an address (ADDRESS[/PREFIX][%INTERFACE]), a systemd unit, or the path of a script.
func ParseResourcePart(kind, text string) (*hapb.Part, error) {
	switch kind {
	case "volume":
		return &hapb.Part{Part: &hapb.Part_Volume{Volume: "/" + strings.Trim(text, "/")}}, nil
	case "mount":
		fields := append(strings.SplitN(text, ":", 4), "", "")
		if len(fields) < 4 || fields[0] == "" || !strings.HasPrefix(fields[1], "/") {
			return nil, Errorf(Invalid, "invalid mount %q: use VOLUME:DIRECTORY[:TYPE[:OPTIONS]]", text)
		}
		mount := &hapb.Mount{Volume: strings.Trim(fields[0], "/"), At: fields[1], Type: fields[2], Options: fields[3]}
		return &hapb.Part{Part: &hapb.Part_Mount{Mount: mount}}, nil
	case "address":
		if _, err := address.ParsePlace(text); err != nil {
			return nil, &Error{Invalid, err}
		}
		return &hapb.Part{Part: &hapb.Part_Address{Address: text}}, nil
	case "unit":
		return &hapb.Part{Part: &hapb.Part_Unit{Unit: text}}, nil
	case "script":
		if !strings.HasPrefix(text, "/") {
			return nil, Errorf(Invalid, "a script must be specified by an absolute path that is valid on every host")
		}
		return &hapb.Part{Part: &hapb.Part_Script{Script: text}}, nil
	}
	return nil, Errorf(Invalid, "unknown part type %q: must be volume, mount, address, unit or script", kind)
}

// ResourceOptions describe a resource. A nil field keeps its current or default value.
type ResourceOptions struct {
	Parts    []*hapb.Part // from ParseResourcePart, in the order in which they start
	Nodes    *[]string    // names or IDs of the nodes that may serve it; empty: all
	Priority *int32       // higher ones are moved first
	Role     *string      // that a node needs to serve it
	Stopped  *bool
}

func (o *ResourceOptions) apply(r *hapb.Resource) *hapb.Resource {
	if len(o.Parts) > 0 {
		r.Parts = o.Parts
	}
	r.Nodes, r.Priority = *cmp.Or(o.Nodes, &r.Nodes), *cmp.Or(o.Priority, &r.Priority)
	r.Role, r.Stopped = *cmp.Or(o.Role, &r.Role), *cmp.Or(o.Stopped, &r.Stopped)
	return r
}

// Resource returns a resource with its recent moves.
func (c *Client) Resource(ctx context.Context, name string) (views.HAResource, error) {
	r, err := c.findResource(ctx, name)
	return views.NewHAResource(r), err
}

func (c *Client) findResource(ctx context.Context, name string) (*hapb.Resource, error) {
	reply, err := callHA(ctx, c, hapb.HAClient.Status, &hapb.StatusRequest{Resource: name, Events: true})
	if err != nil {
		return nil, err
	}
	if len(reply.GetResources()) != 1 || name == "" {
		return nil, Errorf(NotFound, "resource %s does not exist; run \"shaman stat\" to list the resources", name)
	}
	return reply.GetResources()[0], nil
}

// AddResource creates a resource, which one node at a time serves.
func (c *Client) AddResource(ctx context.Context, name string, o ResourceOptions) (views.HAResource, error) {
	if len(o.Parts) == 0 {
		return views.HAResource{}, Errorf(Invalid, "a resource requires at least one part: --volume, --mount, --address, --unit or --script")
	}
	return c.putResource(ctx, o.apply(&hapb.Resource{Name: name}), true)
}

// SetResource changes a resource.
func (c *Client) SetResource(ctx context.Context, name string, o ResourceOptions) (views.HAResource, error) {
	r, err := c.findResource(ctx, name)
	if err != nil {
		return views.HAResource{}, err
	}
	return c.putResource(ctx, o.apply(r), false)
}

func (c *Client) putResource(ctx context.Context, r *hapb.Resource, create bool) (views.HAResource, error) {
	r, err := callHA(ctx, c, hapb.HAClient.SetResource, &hapb.SetResourceRequest{Resource: r, Create: create})
	return views.NewHAResource(r), err
}

// DeleteResource stops a resource, and deletes it once nothing of it is left on any host. An iSCSI
// target or an NBD export keeps running, and only loses its settings as a resource.
func (c *Client) DeleteResource(ctx context.Context, name string) error {
	if !strings.HasPrefix(name, "iscsi:") && !strings.HasPrefix(name, "nbd:") {
		if _, err := c.SetResource(ctx, name, ResourceOptions{Stopped: new(true)}); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, c.config.Timeout+resourceStopTimeout)
	defer cancel()
	conn, err := c.Conn()
	if err != nil {
		return err
	}
	for {
		_, err := conn.HA.DeleteResource(ctx, &hapb.DeleteResourceRequest{Name: name})
		if status.Code(err) != codes.FailedPrecondition || retry.Sleep(ctx, targetPollInterval) != nil {
			return c.explainHA(err)
		}
	}
}

// RetryResources starts a broken resource again, or all of them if name is empty. It returns their
// names.
func (c *Client) RetryResources(ctx context.Context, name string) ([]string, error) {
	reply, err := callHA(ctx, c, hapb.HAClient.CleanupBroken, &hapb.CleanupBrokenRequest{Name: name})
	return append([]string{}, reply.GetNames()...), err
}
