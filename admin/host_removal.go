package admin

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"pstorage/admin/views"
	"pstorage/internal/english"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/trust"
)

// ErrHostRemoved is the cause of a NotFound error if the event log shows that a host was removed.
var ErrHostRemoved = errors.New("was already removed")

// PlanRemoveHost returns what RemoveHost would remove, or why it is refused. force accepts that
// clients on the host are cut off, and that the replicas of a dead host cannot be rebuilt yet. It
// never accepts the loss of data or of the quorum.
func (c *Client) PlanRemoveHost(ctx context.Context, host string, force bool) (*HostPlan, error) {
	reply, err := callHosts(ctx, c, "host "+host, metapb.HostsClient.RemoveHost, &metapb.RemoveHostRequest{Host: host, Force: force, DryRun: true})
	if CodeOf(err) == NotFound && c.wasRemoved(ctx, host) {
		err = Errorf(NotFound, "host %s %w", host, ErrHostRemoved)
	}
	return newHostPlan(reply, force, err)
}

func (c *Client) wasRemoved(ctx context.Context, host string) (found bool) {
	_ = c.Call(ctx, func(ctx context.Context, conn *Conn) error { // without the log, the host is just unknown
		reply, err := conn.Events.ListEvents(ctx, &metapb.ListEventsRequest{Systems: []string{"MDS"}})
		found = slices.ContainsFunc(reply.GetEvents(), func(e *metapb.Event) bool {
			return e.Code == "host-removed" && (slices.Contains(e.Objects, host) || strings.Contains(e.Message, "(ID "+host+")"))
		})
		return err
	})
	return found
}

// RemoveHost starts the removal of a host, which the cluster completes in the background. It fails
// with the code Changed if the host has gained a server since the plan, or one has gone down.
func (c *Client) RemoveHost(ctx context.Context, plan *HostPlan) error {
	if plan == nil {
		return errNoPlan
	}
	_, err := callHosts(ctx, c, "host "+plan.Host.Name, metapb.HostsClient.RemoveHost,
		&metapb.RemoveHostRequest{Host: plan.Host.ID, Force: plan.force, Planned: plan.info})
	return err
}

// CancelRemoveHost stops a removal. Servers that were already removed do not return.
func (c *Client) CancelRemoveHost(ctx context.Context, host string) error {
	_, err := callHosts(ctx, c, "host "+host, metapb.HostsClient.RemoveHost, &metapb.RemoveHostRequest{Host: host, Cancel: true})
	return err
}

// RemovalStep is a step of the removal of a host.
type RemovalStep struct {
	Title       string // in the imperative
	Destructive bool

	step metapb.HostInfo_Step
}

// RemovalSteps returns the steps that a removal has left, in order.
func (p *HostPlan) RemovalSteps() (steps []RemovalStep) {
	add := func(step metapb.HostInfo_Step, destructive bool, parts ...string) {
		if parts = slices.DeleteFunc(parts, func(s string) bool { return s == "" }); len(parts) > 0 {
			steps = append(steps, RemovalStep{strings.Join(parts, ", and "), destructive, step})
		}
	}
	servers := func(kind string, states ...string) []string {
		return views.Map(p.Host.Select(kind, states...), func(d views.HostDaemon) string { return fmt.Sprint(d.ID) })
	}
	volumes := views.Map(p.Attached, func(path string) string { return strings.TrimPrefix(path, "/") })
	add(metapb.HostInfo_SERVICES, false, phrase("move %s to other hosts", "resource", p.Resources))
	add(metapb.HostInfo_ATTACHMENTS, false, phrase("detach %s", "volume", volumes))
	add(metapb.HostInfo_REPLICAS, true,
		phrase("drain and remove %s", "chunk server", servers(daemons.ChunkServer, "up", "releasing", "failing")),
		phrase("drop %s, which cannot be drained, and rebuild the replicas", "chunk server", servers(daemons.ChunkServer, "down")))
	add(metapb.HostInfo_METADATA, true, phrase("remove %s", "metadata server", servers(daemons.MetadataServer)))
	last, revoke := "remove host "+p.Host.Name+" from the cluster", ""
	if p.Host.HighlyAvailable {
		last += " and from high availability"
	}
	if n := len(p.Host.Certificates); n > 0 {
		revoke = "revoke " + english.Count(n, "certificate")
	}
	add(metapb.HostInfo_MEMBERSHIP, true, last, revoke)
	return steps
}

func phrase(format, kind string, objects []string) string {
	if len(objects) == 0 {
		return ""
	}
	return fmt.Sprintf(format, english.Names(kind, objects, len(objects)))
}

// AwaitRemoval waits until a removal has passed one of its plan's steps. progress may be nil.
func (c *Client) AwaitRemoval(ctx context.Context, plan *HostPlan, step RemovalStep, progress func(string)) error {
	if plan == nil {
		return errNoPlan
	}
	own := c.MachineIn(c.config.Cluster)()
	self := slices.ContainsFunc(plan.info.Certificates, func(id []byte) bool { return bytes.Equal(id, own) })
	err := c.awaitHost(ctx, plan.Host.ID, progress, func(h *metapb.HostInfo) (string, error) {
		switch {
		case h.Mode != metapb.HostInfo_REMOVING && remains(plan.info, h):
			return "", Errorf(Refused, "the removal of host %s was canceled", h.Name)
		case h.Mode != metapb.HostInfo_REMOVING, h.Step > step.step:
			return "", nil
		case self && h.Step == metapb.HostInfo_MEMBERSHIP: // this host is about to lose its access
			return "", nil
		}
		return waitingFor(h), nil
	})
	if CodeOf(err) == NotFound || self && errors.Is(err, trust.ErrRevoked) {
		return nil
	}
	return err
}

// remains reports whether a host still has a planned server, certificate or HA node. Otherwise it
// is a successor, or a front end that keeps running in a cluster without authentication.
func remains(planned, now *metapb.HostInfo) bool {
	for _, d := range planned.Daemons {
		same := func(n *metapb.HostDaemon) bool { return n.Kind == d.Kind && n.Number == d.Number }
		if d.Number != 0 && slices.ContainsFunc(now.Daemons, same) {
			return true
		}
	}
	if len(planned.Certificates) > 0 {
		return slices.ContainsFunc(now.Certificates, func(id []byte) bool { return bytes.Equal(id, planned.Certificates[0]) })
	}
	return planned.HighlyAvailable && now.HighlyAvailable
}
