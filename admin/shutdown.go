package admin

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"pstorage/internal/english"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
	"pstorage/meta/targetpb"
)

// metadataStopTimeout exceeds the time that a metadata server takes to stop with a busy disk.
const metadataStopTimeout = time.Minute

// ShutdownPlan is a checked shutdown of the whole cluster. Its methods are the steps, in order.
// Each can be repeated, and reports to a progress function that must not be nil.
type ShutdownPlan struct {
	Warnings []string

	client    *Client
	force     bool
	addresses []string // of the running metadata servers
	reported  []string // the warnings of the steps
}

// PlanShutdown checks that the cluster can be shut down. Without force, it refuses while clients
// use volumes.
func (c *Client) PlanShutdown(ctx context.Context, force bool, progress func(string)) (*ShutdownPlan, error) {
	p := &ShutdownPlan{client: c, force: force}
	reply, err := p.await(ctx, metapb.ShutDownRequest_CHECK, progress)
	if err != nil {
		return nil, err
	}
	p.Warnings = reply.Warnings
	return p, p.checkInitiators(ctx)
}

// checkInitiators covers the LUNs, which are open whether or not anybody uses them.
func (p *ShutdownPlan) checkInitiators(ctx context.Context) error {
	var used []string
	err := p.client.Call(ctx, func(ctx context.Context, conn *Conn) error {
		reply, err := conn.Targets.ListTargets(ctx, &targetpb.ListTargetsRequest{Sessions: true})
		for _, t := range reply.GetTargets() {
			if len(t.Sessions) > 0 {
				used = append(used, t.Name)
			}
		}
		return err
	})
	if err != nil || len(used) == 0 {
		return p.client.Explain("targets", err)
	}
	obstacle := "initiators are connected to " + english.Names("target", used, len(used))
	if p.Warnings = append(p.Warnings, obstacle); !p.force {
		return Errorf(Refused, "cannot shut down: %s; log them out, or use --force to cut them off", obstacle)
	}
	return nil
}

func (p *ShutdownPlan) await(ctx context.Context, stage metapb.ShutDownRequest_Stage, progress func(string)) (*metapb.ShutDownReply, error) {
	for {
		reply, err := callHosts(ctx, p.client, "cannot shut down", metapb.HostsClient.ShutDown, &metapb.ShutDownRequest{Stage: stage, Force: p.force})
		if err != nil || len(reply.Pending) == 0 {
			return reply, err
		}
		progress("waiting for " + strings.Join(reply.Pending, ", "))
		if err := retry.Sleep(ctx, hostPollInterval); err != nil {
			return nil, err
		}
	}
}

func (p *ShutdownPlan) stop(ctx context.Context, stage metapb.ShutDownRequest_Stage, progress func(string)) error {
	reply, err := p.await(ctx, stage, progress)
	if err != nil {
		return err
	}
	for _, warning := range reply.Warnings {
		if !slices.Contains(p.reported, warning) {
			p.reported = append(p.reported, warning)
			p.client.notify(Warning, "%s", warning)
		}
	}
	p.addresses = reply.Addresses
	return nil
}

// StopFrontEnds suspends rebuilds and failovers, and waits until the front ends and mounts have
// flushed their volumes and stopped.
func (p *ShutdownPlan) StopFrontEnds(ctx context.Context, progress func(string)) error {
	return p.stop(ctx, metapb.ShutDownRequest_FRONT_ENDS, progress)
}

// StopChunkServers waits until the chunk servers have synced their disks and stopped.
func (p *ShutdownPlan) StopChunkServers(ctx context.Context, progress func(string)) error {
	return p.stop(ctx, metapb.ShutDownRequest_CHUNK_SERVERS, progress)
}

// StopMetadataServers waits until no metadata server accepts connections.
func (p *ShutdownPlan) StopMetadataServers(ctx context.Context, progress func(string)) error {
	err := p.stop(ctx, metapb.ShutDownRequest_METADATA, progress)
	if err != nil && (CodeOf(err) != Unavailable || len(p.addresses) == 0) { // the reply may have been lost with the leader
		return err
	}
	for deadline := time.Now().Add(metadataStopTimeout); ; {
		running := slices.DeleteFunc(slices.Clone(p.addresses), func(address string) bool { return !accepts(ctx, address) })
		if len(running) == 0 {
			return ctx.Err()
		}
		if time.Now().After(deadline) {
			return Errorf(Unavailable, `metadata servers are still running at %s; run "systemctl stop pstorage-mdsd" there`, strings.Join(running, ", "))
		}
		progress("waiting for " + strings.Join(running, ", "))
		if err := retry.Sleep(ctx, hostPollInterval); err != nil {
			return err
		}
	}
}

func accepts(ctx context.Context, address string) bool {
	conn, err := (&net.Dialer{Timeout: ProbeTimeout}).DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// CancelShutdown resumes rebuilds and failovers without waiting for the daemons that a shutdown has
// stopped. It does not start them.
func (c *Client) CancelShutdown(ctx context.Context) error {
	_, err := callHosts(ctx, c, "cancel the shutdown", metapb.HostsClient.ShutDown, &metapb.ShutDownRequest{Cancel: true})
	return err
}
