package admin

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/admin/size"
	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

const (
	hostPollInterval = 250 * time.Millisecond
	// daemonStartTimeout is how long AwaitResync waits for a daemon that is down.
	daemonStartTimeout = 5 * time.Minute
)

var errNoHostService = Errorf(Refused, "this connection cannot make requests about hosts")

// callHosts sends a request about a host. what is the subject of its errors.
func callHosts[R, T any](ctx context.Context, c *Client, what string, method rpc[metapb.HostsClient, R, T], request R) (reply T, err error) {
	err = c.Call(ctx, func(ctx context.Context, conn *Conn) (err error) {
		if conn.Client == nil { // Config.Dial has supplied only some services
			return errNoHostService
		}
		reply, err = method(metapb.NewHostsClient(conn.Client), ctx, request)
		return err
	})
	switch status.Code(err) {
	case codes.NotFound:
		return reply, reword(err, NotFound, "%s; run \"pstorage host list\" to list the hosts", serverMessage(err))
	case codes.Aborted:
		return reply, reword(err, Changed, "%s: %s; nothing was changed", what, serverMessage(err))
	}
	return reply, c.Explain(what, err)
}

// HostStatuses returns every host that has a server, a front end or a certificate.
func (c *Client) HostStatuses(ctx context.Context) ([]views.HostStatus, error) {
	reply, err := callHosts(ctx, c, "list hosts", metapb.HostsClient.ListHosts, &metapb.ListHostsRequest{})
	return views.Map(reply.GetHosts(), views.NewHostStatus), err
}

// HostStatus returns the host with a name or an ID.
func (c *Client) HostStatus(ctx context.Context, host string) (views.HostStatus, error) {
	h, err := c.hostInfo(ctx, host)
	view := views.NewHostStatus(h)
	view.Waiting = waitingFor(h)
	return view, err
}

func (c *Client) hostInfo(ctx context.Context, host string) (*metapb.HostInfo, error) {
	if host == "" {
		return nil, Errorf(Invalid, "the host name must not be empty")
	}
	reply, err := callHosts(ctx, c, "host "+host, metapb.HostsClient.ListHosts, &metapb.ListHostsRequest{Host: host})
	if err != nil {
		return nil, err
	}
	return reply.Hosts[0], nil
}

// HostPlan is a host as it was before an operation.
type HostPlan struct {
	Host      views.HostStatus
	Resources []string // of high availability, which would move
	Attached  []string // volumes that are attached to it
	Warnings  []string

	info  *metapb.HostInfo
	force bool
}

func newHostPlan(p *metapb.HostPlan, force bool, err error) (*HostPlan, error) {
	if err != nil {
		return nil, err
	}
	return &HostPlan{views.NewHostStatus(p.Host), p.Host.GetResources(), p.Host.GetAttached(), views.Map(p.Warnings, size.InText), p.Host, force}, nil
}

// MaintenanceOptions modify SetMaintenance.
type MaintenanceOptions struct {
	Force  bool // start it even if I/O may stop while the host is down
	DryRun bool // only check the request
}

// SetMaintenance starts or ends the maintenance of a host, and can be repeated. The host may be
// shut down after AwaitMaintenance, and the next host may follow after AwaitResync.
func (c *Client) SetMaintenance(ctx context.Context, host string, on bool, o MaintenanceOptions) (*HostPlan, error) {
	reply, err := callHosts(ctx, c, "host "+host, metapb.HostsClient.SetMaintenance,
		&metapb.SetMaintenanceRequest{Host: host, On: on, Force: o.Force, DryRun: o.DryRun})
	return newHostPlan(reply, o.Force, err)
}

// awaitHost polls a host until pending returns no text, which progress receives otherwise.
func (c *Client) awaitHost(ctx context.Context, host string, progress func(string), pending func(*metapb.HostInfo) (string, error)) error {
	for {
		began := time.Now()
		h, err := c.hostInfo(ctx, host)
		if err != nil {
			return err
		}
		text, err := pending(h)
		if err != nil || text == "" {
			return err
		}
		if progress != nil {
			progress(text)
		}
		// The leader counts degraded chunks for each reply, so slow replies are requested less often.
		if err := retry.Sleep(ctx, max(hostPollInterval, min(4*time.Since(began), 2*time.Second))); err != nil {
			return err
		}
	}
}

// AwaitMaintenance waits until a host in maintenance can be shut down, for at most limit: resources
// and leadership have left it, and the other hosts can do without it. progress may be nil.
func (c *Client) AwaitMaintenance(ctx context.Context, host string, limit time.Duration, progress func(string)) error {
	began := time.Now()
	return c.awaitHost(ctx, host, progress, func(h *metapb.HostInfo) (string, error) {
		text := waitingFor(h)
		switch {
		case h.Mode != metapb.HostInfo_MAINTENANCE:
			return "", Errorf(Refused, "host %s is no longer in maintenance", h.Name)
		case text != "" && time.Since(began) > limit:
			return "", Errorf(Unavailable, "host %s is in maintenance, but after %v the cluster is still %s", h.Name, limit, text)
		}
		return text, nil
	})
}

// AwaitResync waits until a host's daemons are up, and its replicas are current. progress may be
// nil.
func (c *Client) AwaitResync(ctx context.Context, host string, progress func(string)) error {
	began := time.Now()
	return c.awaitHost(ctx, host, progress, func(h *metapb.HostInfo) (string, error) {
		switch down := notUp(h); {
		case h.Mode != metapb.HostInfo_NORMAL:
			return "", Errorf(Refused, "host %s is out of service again", h.Name)
		case down != "" && time.Since(began) > daemonStartTimeout:
			return "", Errorf(Unavailable, "some daemons on host %s are not up (%s); start them, or replace their disks", h.Name, down)
		}
		return waitingFor(h), nil
	})
}

// waitingFor says what is left until a host is fully in its mode; empty: nothing.
func waitingFor(h *metapb.HostInfo) string {
	inService := h.GetMode() == metapb.HostInfo_NORMAL
	switch {
	case h.GetMode() == metapb.HostInfo_REMOVING:
		return cmp.Or(h.Waiting, "starting")
	case !inService && len(h.Resources) > 0:
		return "moving " + english.Names("resource", h.Resources, len(h.Resources))
	case !inService && slices.ContainsFunc(h.Daemons, (*metapb.HostDaemon).GetLeader):
		return "moving the metadata leader"
	case len(h.GetObstacles()) > 0:
		return "waiting until I/O can continue without the host: " + strings.Join(h.Obstacles, "; ")
	case inService && notUp(h) != "":
		return "waiting for " + notUp(h)
	case inService && h.GetMissingReplicas() > 0:
		return english.Count(h.MissingReplicas, "chunk") + " left to resync"
	}
	return ""
}

func notUp(h *metapb.HostInfo) string {
	return strings.Join(views.Map(views.NewHostStatus(h).Select("", "down", "unknown", "failing"), views.HostDaemon.String), ", ")
}
