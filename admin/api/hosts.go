package api

import (
	"context"
	"slices"

	"pstorage/admin"
	"pstorage/admin/views"
)

// Host stores or serves volumes.
type Host struct {
	Name             string            `json:"name"`
	Location         string            `json:"location,omitempty" doc:"ROOM.ROW.RACK."`
	State            string            `json:"state" doc:"active, degraded, down, disk warning, or the status in high availability."`
	FrontEnd         bool              `json:"front_end" doc:"Its target daemon is running, so it can serve attached volumes."`
	ChunkServers     []ChunkServer     `json:"chunk_servers"`
	Targets          []string          `json:"targets" doc:"The IQNs and NQNs of the targets that are registered on it."`
	Resources        []string          `json:"resources" doc:"The other highly available resources that it serves."`
	HighAvailability *HighAvailability `json:"high_availability,omitempty" doc:"Absent unless the host has joined."`
}

// HighAvailability is the part that a host takes in failover.
type HighAvailability struct {
	ID       string   `json:"id"`
	Status   string   `json:"status" doc:"Such as active, draining or drained."`
	Roles    []string `json:"roles" doc:"The kinds of resources that it accepts. Empty means all."`
	Priority int32    `json:"priority"`
}

// HostPath names a host in a URL.
type HostPath struct {
	Host string `path:"host" doc:"A name, or an ID in high availability."`
}

func newHost(h *views.Host) Host {
	out := Host{Name: h.Name, Location: h.Location, State: h.State, FrontEnd: h.FrontEnd, ChunkServers: views.Map(h.Servers, newChunkServer),
		Targets:   views.Map(h.Targets, func(t views.Target) string { return t.IQN }),
		Resources: views.Map(h.Resources, func(r views.HAResource) string { return r.Name })}
	if n := h.Node; n != nil {
		out.HighAvailability = &HighAvailability{n.ID, n.Status, n.Roles, n.Priority}
	}
	return out
}

func (c *caller) listHosts(ctx context.Context, in *struct{ Paging }) (*reply[Page[Host]], error) {
	all, err := c.admin.Hosts(ctx)
	if err != nil {
		return nil, err
	}
	return pageOf(views.Map(all, newHost), in.Paging, func(h Host) string { return h.Name })
}

func (c *caller) getHost(ctx context.Context, in *struct{ HostPath }) (*reply[Host], error) {
	all, err := c.admin.Hosts(ctx)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(all, func(h *views.Host) bool { return h.Name == in.Host || h.Node != nil && h.Node.ID == in.Host })
	if i < 0 {
		return nil, notFound("host", in.Host)
	}
	return &reply[Host]{newHost(all[i])}, nil
}

// node returns the reference to a host that has joined high availability.
func (c *caller) node(ctx context.Context, in *struct{ HostPath }) (none admin.HANodeRef, _ error) {
	h, err := c.getHost(ctx, in)
	if err != nil {
		return none, err
	}
	if h.Body.HighAvailability == nil {
		return none, problem(admin.Refused, "host %q has not joined high availability; run \"shaman join\" on it", in.Host)
	}
	return admin.HANodeRef{Name: h.Body.HighAvailability.ID}, nil
}

// drainHost does not wait, since a drain can outlast a request.
func (c *caller) drainHost(ctx context.Context, in *struct{ HostPath }) (*located[Host], error) {
	node, err := c.node(ctx, in)
	if err == nil {
		_, err = c.admin.Drain(ctx, node, admin.DrainOptions{})
	}
	if err != nil {
		return nil, err
	}
	h, err := c.getHost(ctx, in)
	if err != nil {
		return nil, err
	}
	return &located[Host]{location("hosts", h.Body.Name), h.Body}, nil
}

func (c *caller) undrainHost(ctx context.Context, in *struct{ HostPath }) (*reply[Host], error) {
	node, err := c.node(ctx, in)
	if err == nil {
		_, err = c.admin.Undrain(ctx, node)
	}
	if err != nil {
		return nil, err
	}
	return c.getHost(ctx, in)
}
