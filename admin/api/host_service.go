package api

import (
	"context"
	"time"

	"pstorage/admin"
	"pstorage/admin/views"
)

// HostStatus is a host with its daemons, and the progress of its maintenance or removal.
type HostStatus struct {
	ID       string       `json:"id" doc:"Selects the host if several have its name."`
	Name     string       `json:"name"`
	State    string       `json:"state" doc:"up, degraded, down, maintenance, removing, client or unknown."`
	Since    time.Time    `json:"since,omitzero" doc:"The start of the maintenance or the removal."`
	Daemons  []HostDaemon `json:"daemons"`
	Waiting  string       `json:"waiting,omitempty" doc:"What the cluster waits for. If absent, a host in maintenance can be shut down, and any other is in sync."`
	Warnings []string     `json:"warnings,omitempty" doc:"Only in the response to a change."`
}

// HostDaemon is a daemon of a host.
type HostDaemon struct {
	Daemon string `json:"daemon" doc:"Such as mdsd, csd or targetd."`
	ID     uint64 `json:"id,omitempty" doc:"The ID of a server."`
	State  string `json:"state" doc:"up, down, joining, standby, releasing, failing or unknown."`
	Leader bool   `json:"leader,omitempty"`
}

// HostChange modifies the start of a maintenance or a removal.
type HostChange struct {
	HostPath
	Force  bool `query:"force" doc:"Accept the risks that the request would be refused for."`
	DryRun bool `query:"dry_run" doc:"Only check the request."`
}

func (c *caller) hostStatus(ctx context.Context, host string, warnings []string) (*reply[HostStatus], error) {
	h, err := c.admin.HostStatus(ctx, host)
	daemons := views.Map(h.Daemons, func(d views.HostDaemon) HostDaemon { return HostDaemon{d.Daemon, d.ID, d.State, d.Leader} })
	return &reply[HostStatus]{HostStatus{h.ID, h.Name, h.State, h.Since, daemons, h.Waiting, warnings}}, err
}

func (c *caller) getHostStatus(ctx context.Context, in *struct{ HostPath }) (*reply[HostStatus], error) {
	return c.hostStatus(ctx, in.Host, nil)
}

func (c *caller) startMaintenance(ctx context.Context, in *HostChange) (*located[HostStatus], error) {
	plan, err := c.admin.SetMaintenance(ctx, in.Host, true, admin.MaintenanceOptions{Force: in.Force, DryRun: in.DryRun})
	return c.hostChanged(ctx, plan, err)
}

func (c *caller) endMaintenance(ctx context.Context, in *struct{ HostPath }) (*located[HostStatus], error) {
	plan, err := c.admin.SetMaintenance(ctx, in.Host, false, admin.MaintenanceOptions{})
	return c.hostChanged(ctx, plan, err)
}

func (c *caller) removeHost(ctx context.Context, in *HostChange) (*located[HostStatus], error) {
	plan, err := c.admin.PlanRemoveHost(ctx, in.Host, in.Force)
	if err == nil && !in.DryRun {
		err = c.admin.RemoveHost(ctx, plan)
	}
	return c.hostChanged(ctx, plan, err)
}

func (c *caller) cancelHostRemoval(ctx context.Context, in *struct{ HostPath }) (*reply[HostStatus], error) {
	if err := c.admin.CancelRemoveHost(ctx, in.Host); err != nil {
		return nil, err
	}
	return c.hostStatus(ctx, in.Host, nil)
}

// hostChanged answers a change that continues in the background.
func (c *caller) hostChanged(ctx context.Context, plan *admin.HostPlan, err error) (*located[HostStatus], error) {
	if err != nil {
		return nil, err
	}
	h, err := c.hostStatus(ctx, plan.Host.ID, plan.Warnings)
	return &located[HostStatus]{location("hosts", plan.Host.ID) + "/status", h.Body}, err
}

func (c *caller) acknowledgeDisk(ctx context.Context, in *struct {
	Host string `path:"host" doc:"The host's name."`
	Disk string `path:"disk" doc:"The device name or the serial number."`
}) (*reply[views.Disk], error) {
	d, err := admin.AcknowledgeDisk(ctx, c.admin, in.Host+":"+in.Disk)
	return &reply[views.Disk]{d}, err
}
