package hosts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/events"
)

const (
	// stepTimeout limits one attempt at the steps of a removal.
	stepTimeout = 30 * time.Second
	// The certificates stay valid for a moment after the servers were removed. A server needs them to
	// learn that it must exit for good, and a command on the host to see the last step.
	minRevokeDelay = time.Second
	maxRevokeDelay = 15 * time.Second
)

var errSuperseded = errors.New("the removal was changed or canceled")

// progress is how far this leader has come with a removal.
type progress struct {
	step    metapb.HostInfo_Step
	waiting string
	since   time.Time // of the step
}

func (s *Service) progressOf(key hostKey) progress {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.progress[key]
}

// advanceRemovals keeps no state that matters: each step finds out what is left to do.
func (s *Service) advanceRemovals(ctx context.Context) {
	next := map[hostKey]progress{}
	if slices.ContainsFunc(s.absences(), (*fsmpb.Absence).GetRemoving) {
		inv, err := s.inventory()
		if err != nil {
			return
		}
		for _, h := range inv.hosts {
			if h.absence.GetRemoving() {
				next[h.hostKey] = removal{s, h, h.absence, s.progressOf(h.hostKey)}.advance(ctx)
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.progress = next
}

// removal is one attempt to complete the removal of a host.
type removal struct {
	*Service
	host   *host
	record *fsmpb.Absence
	before progress
}

// advance runs the steps until one has to wait, which it says with an error.
func (r removal) advance(ctx context.Context) progress {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	releasing := r.exclusively(r.release)(ctx) // first, since the rebuild of a dead host is urgent
	steps := []func(context.Context) error{
		metapb.HostInfo_SERVICES:    r.awaitServices,
		metapb.HostInfo_ATTACHMENTS: r.detach,
		metapb.HostInfo_REPLICAS:    func(context.Context) error { return cmp.Or(releasing, r.leader.View(r.awaitReplicas)) },
		metapb.HostInfo_METADATA:    r.exclusively(r.removeMembers),
		metapb.HostInfo_MEMBERSHIP:  r.exclusively(r.finish),
	}
	p := r.before
	for step := metapb.HostInfo_SERVICES; int(step) < len(steps); step++ {
		if err := steps[step](ctx); err != nil {
			if p.waiting = status.Convert(err).Message(); p.step != step {
				p.step, p.since = step, time.Now()
			}
			break
		}
	}
	return p
}

// exclusively runs a step only if the removal still stands, and keeps it from being canceled
// meanwhile.
func (r removal) exclusively(step func(context.Context) error) func(context.Context) error {
	return func(ctx context.Context) error {
		if err := r.changing.Acquire(ctx, 1); err != nil {
			return err
		}
		defer r.changing.Release(1)
		if !slices.ContainsFunc(r.absences(), func(a *fsmpb.Absence) bool { return proto.Equal(a, r.record) }) {
			return errSuperseded
		}
		return step(ctx)
	}
}

// release drains the running chunk servers, and drops those that were confirmed as down.
func (r removal) release(ctx context.Context) error {
	drain := &metapb.RemoveServersRequest{Action: metapb.RemoveServersRequest_RELEASE}
	drop := &metapb.RemoveServersRequest{Action: metapb.RemoveServersRequest_FORCE}
	var loss string
	err := r.leader.View(func(v *fsm.View) error {
		for _, id := range r.record.Servers {
			switch s := v.Server(id); {
			case s == nil || s.Dropped:
			case slices.Contains(r.record.Lost, id) && r.leader.Sessions().Get(id) == nil:
				drop.Ids = append(drop.Ids, id)
			case !s.Releasing:
				drain.Ids = append(drain.Ids, id)
			}
		}
		loss = r.lossObstacle(v, drop.Ids)
		return nil
	})
	if err == nil && len(drain.Ids) > 0 {
		_, err = r.leader.RemoveServers(ctx, drain)
	}
	if loss != "" {
		return errors.New(loss)
	}
	if len(drop.Ids) > 0 {
		_, dropErr := r.leader.RemoveServers(ctx, drop)
		err = cmp.Or(err, dropErr)
	}
	return err
}

func (r removal) awaitServices(context.Context) error {
	if names := r.leaving(r.record.Identities); len(names) > 0 {
		return fmt.Errorf("moving %s", english.Names("resource", names, len(names)))
	}
	return r.leader.View(func(v *fsm.View) error {
		if fixed := fixedTargets(v, r.host.targetHosts(r.record.Identities)); len(fixed) > 0 {
			return errors.New(strings.Join(fixed, "; "))
		}
		return nil
	})
}

// detach leaves the host barred from its volumes, in case it returns with their clients.
func (r removal) detach(ctx context.Context) error {
	var all []*metapb.DetachVolumeRequest
	err := r.leader.View(func(v *fsm.View) error { all = attachments(v, r.host, r.record.Identities); return nil })
	for _, request := range all {
		request.Force = r.record.Force
		if _, err := r.leader.DetachVolume(ctx, request); err != nil {
			return fmt.Errorf("detaching %s: %s", request.Path, status.Convert(err).Message())
		}
	}
	return err
}

func (r removal) awaitReplicas(v *fsm.View) error {
	var left uint64
	dropped := true
	for _, id := range r.record.Servers {
		left, dropped = left+v.Members(id), dropped && v.Server(id).GetDropped()
	}
	switch {
	case left > 0:
		return fmt.Errorf("%s left on the host%s", english.Count(left, "replica"), r.delayedBy(v))
	case !dropped:
		return errors.New("waiting for the chunk servers to be dropped")
	case r.record.Force || len(r.record.Servers) == 0:
		return nil
	}
	degradedChunks(v, func(c *fsm.Chunk, _ *fsm.File) {
		former := slices.ContainsFunc(c.Former, func(f fsm.FormerMember) bool { return slices.Contains(r.record.Servers, f.Server) })
		if former {
			left++
		}
	})
	if left > 0 {
		return fmt.Errorf("%s left to rebuild", english.Count(left, "chunk"))
	}
	return nil
}

// delayedBy names the other chunk servers that are down, whose chunks move only once they are
// rebuilt.
func (r removal) delayedBy(v *fsm.View) string {
	var down []string
	for _, s := range v.Servers() {
		if !s.Dropped && !slices.Contains(r.record.Servers, s.Id) && r.leader.Sessions().Get(s.Id) == nil {
			down = append(down, fmt.Sprint(s.Id))
		}
	}
	if len(down) == 0 {
		return ""
	}
	return "; some may wait for " + english.Names("chunk server", down, len(down)) + " (down)"
}

func (r removal) removeMembers(ctx context.Context) error {
	others := slices.DeleteFunc(r.absences(), func(a *fsmpb.Absence) bool { return proto.Equal(a, r.record) })
	for _, id := range r.record.Members {
		all := r.members.List()
		if !slices.ContainsFunc(all, func(m *metapb.Mds) bool { return m.Id == id }) {
			continue
		}
		if obstacle := quorumObstacle(all, []uint64{id}, others, true); obstacle != "" {
			return errors.New(obstacle)
		}
		if _, err := r.members.RemoveMds(ctx, &metapb.RemoveMdsRequest{Id: id}); err != nil {
			return err
		}
		r.leader.Report(events.Event{Code: "metadata-server-removed", Objects: []string{fmt.Sprint(id)}, What: "{was|were} removed with host " + r.record.Name})
	}
	return nil
}

// finish revokes the host, and deletes its last records.
func (r removal) finish(ctx context.Context) error {
	waited := time.Since(r.before.since)
	if r.before.step != metapb.HostInfo_MEMBERSHIP || waited < minRevokeDelay || waited < maxRevokeDelay && r.serversRun() {
		return errors.New("waiting for the host's servers to exit")
	}
	for _, node := range r.host.nodes {
		if !slices.Contains(r.record.Identities, node) {
			continue
		}
		if _, err := r.ha.Leave(ctx, &hapb.LeaveRequest{Node: node}); err != nil {
			return err
		}
	}
	for _, id := range r.record.Certificates {
		if _, err := r.members.RevokeNode(ctx, &metapb.RevokeNodeRequest{Id: id}); err != nil {
			return err
		}
	}
	forget := &fsmpb.ForgetHosts{Identities: r.host.targetHosts(r.record.Identities)}
	if _, err := r.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_ForgetHosts{ForgetHosts: forget}}); err != nil {
		return err
	}
	return r.end(ctx)
}

func (r removal) end(ctx context.Context) error {
	inv, err := r.inventory()
	if err != nil {
		return err
	}
	i := slices.IndexFunc(inv.hosts, func(h *host) bool { return proto.Equal(h.absence, r.record) })
	if i < 0 {
		return errSuperseded
	}
	if err := r.Service.record(ctx, inv, inv.hosts[i], nil); err != nil {
		return err
	}
	r.leader.Report(events.Event{Code: "host-removed", Objects: []string{r.record.Name},
		What: "{was|were} removed from the cluster (ID " + r.host.id + ")"})
	return nil
}

// serversRun reports whether a removed server of the host is still connected.
func (r removal) serversRun() bool {
	return slices.ContainsFunc(r.leader.Daemons().List().Daemons, func(d *metapb.Daemon) bool {
		chunks := d.Kind == daemons.ChunkServer && slices.Contains(r.record.Servers, uint32(d.Number))
		metadata := d.Kind == daemons.MetadataServer && slices.Contains(r.record.Members, d.Number)
		return d.SilentUnix == 0 && (chunks || metadata)
	})
}
