package hosts

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
)

// wantedMembers is how many metadata servers tolerate the loss of one.
const wantedMembers = 3

// RemoveHost starts or cancels the removal of a host.
func (s *Service) RemoveHost(ctx context.Context, in *metapb.RemoveHostRequest) (*metapb.HostPlan, error) {
	if err := s.changing.Acquire(ctx, 1); err != nil {
		return nil, leader.Status(err)
	}
	defer s.changing.Release(1)
	t, err := s.find(in.Host)
	if err != nil {
		return nil, leader.Status(err)
	}
	plan := &metapb.HostPlan{Host: t.info}
	if in.Cancel {
		return plan, leader.Status(s.cancelRemoval(ctx, t, in.DryRun))
	}
	next := t.newRemoval(in.Force)
	plan.Warnings, err = s.checkRemoval(t, next)
	switch {
	case err != nil:
	case in.DryRun:
		err = s.leader.Verify(ctx)
	case in.Planned != nil && !covers(in.Planned, t.info):
		err = status.Error(codes.Aborted, "the host has changed since the removal was planned")
	default:
		err = s.record(ctx, t.inventory, t.host, next)
	}
	return plan, leader.Status(err)
}

// newRemoval keeps the servers that an earlier request has dropped, to wait for their rebuild.
func (t *subject) newRemoval(force bool) *fsmpb.Absence {
	a := t.newAbsence(time.Now().Unix())
	a.Removing, a.Force, a.Certificates = true, force, t.certificates
	for _, d := range t.info.Daemons {
		if d.Kind == daemons.ChunkServer && d.State == metapb.HostDaemon_DOWN {
			a.Lost = append(a.Lost, uint32(d.Number))
		}
	}
	if before := t.absence; before.GetRemoving() {
		a.Since, a.Force = before.Since, force || before.Force
		a.Servers = slices.Compact(slices.Sorted(slices.Values(slices.Concat(a.Servers, before.Servers))))
	}
	return a
}

// covers reports whether a plan has shown everything that a removal would now destroy.
func covers(planned, now *metapb.HostInfo) bool {
	for _, d := range now.Daemons {
		shown := slices.ContainsFunc(planned.Daemons, func(p *metapb.HostDaemon) bool {
			return p.Kind == d.Kind && p.Number == d.Number && (d.State != metapb.HostDaemon_DOWN || p.State == d.State)
		})
		if d.Number != 0 && !shown {
			return false
		}
	}
	return !slices.ContainsFunc(now.Certificates, func(id []byte) bool { return !hasCertificate(planned.Certificates, id) })
}

// checkRemoval fails unless the cluster is healthy after the removal, or that is forced.
func (s *Service) checkRemoval(t *subject, a *fsmpb.Absence) (warnings []string, err error) {
	if err := s.checkKnown(t); err != nil {
		return nil, err
	}
	obstacles, err := s.serviceObstacles(t.host)
	if err != nil {
		return nil, err
	}
	shortage, err := s.shortage(t)
	if err != nil {
		return nil, err
	}
	if len(a.Lost) < len(t.servers) { // a running server cannot be emptied
		obstacles, shortage = append(obstacles, shortage), ""
	}
	var forcible []string
	err = s.leader.View(func(v *fsm.View) error {
		obstacles = present(append(obstacles, quorumObstacle(t.live.members, a.Members, t.others(), true), s.lossObstacle(v, a.Lost))...)
		forcible = present(shortage, s.openVolumes(v, t.host))
		warnings = present(t.fewMembers(), rejoining(v, a))
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case len(obstacles) > 0:
		return nil, refused("it cannot be removed: %s", strings.Join(obstacles, "; "))
	case len(forcible) > 0 && !a.Force:
		return nil, refused("it cannot be removed safely: %s; use --force to remove it anyway", strings.Join(forcible, "; "))
	}
	return append(forcible, warnings...), nil
}

// shortage says why the remaining hosts cannot hold all replicas.
func (s *Service) shortage(t *subject) (string, error) {
	if len(t.servers) == 0 {
		return "", nil
	}
	leaving := t.serverIDs()
	for _, a := range t.others() {
		if a.Removing {
			leaving = append(leaving, a.Servers...)
		}
	}
	err := s.leader.CheckRemoval(leaving)
	if status.Code(leader.Status(err)) == codes.FailedPrecondition {
		return err.Error() + " (add a host or disks first, or reduce the replicas with set-attr)", nil
	}
	return "", err
}

// lossObstacle says which data would be lost with servers that are down.
func (s *Service) lossObstacle(v *fsm.View, down []uint32) string {
	if obstacle := s.replicaObstacle(v, down, toRead); obstacle != "" {
		return obstacle + " (start the chunk servers that are down, or accept the data loss with rm-cs -f)"
	}
	return ""
}

// fewMembers says how to keep three metadata servers.
func (t *subject) fewMembers() string {
	left := 0
	for _, m := range t.live.members {
		if canVote := m.Votes() || m.State != metapb.Mds_UNAVAIL; canVote && !slices.Contains(t.memberIDs(), m.Id) {
			left++
		}
	}
	if len(t.members) == 0 || left >= wantedMembers {
		return ""
	}
	advice := "add a host or a witness"
	for _, h := range t.inventory.hosts {
		if h.absence == nil && len(h.members) == 0 && len(h.servers) > 0 {
			advice = fmt.Sprintf("afterward, run \"pstorage join\" on host %s to create another", h.name)
			break
		}
	}
	return fmt.Sprintf("the cluster will have only %s and cannot tolerate the loss of one; %s", english.Count(left, "metadata server"), advice)
}

// rejoining says how a removed host could still use the cluster.
func rejoining(v *fsm.View, a *fsmpb.Absence) string {
	switch {
	case v.Protection().Mode != fsm.ModeClosed:
		return "the cluster does not require authentication, so the host keeps its access; disable its pstorage units"
	case len(a.Certificates) > 0 && v.Password() != nil:
		return "the host can rejoin if it knows the cluster password; change that with set-password"
	}
	return ""
}

// cancelRemoval keeps what is left of a host. s.changing is held.
func (s *Service) cancelRemoval(ctx context.Context, t *subject, dryRun bool) error {
	if !t.absence.GetRemoving() {
		return refused("it is not being removed")
	}
	if dryRun {
		return s.leader.Verify(ctx)
	}
	if len(t.servers) > 0 {
		_, err := s.leader.RemoveServers(ctx, &metapb.RemoveServersRequest{Ids: t.serverIDs(), Action: metapb.RemoveServersRequest_CANCEL})
		if err != nil {
			return err
		}
	}
	return s.record(ctx, t.inventory, t.host, nil)
}
