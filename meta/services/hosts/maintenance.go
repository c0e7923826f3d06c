package hosts

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// handOverDelay is the longest time that leadership stays for resources to move first. A new leader
// would interrupt their moves, and so prolong the pause of their clients.
const handOverDelay = 30 * time.Second

// SetMaintenance starts or ends the maintenance of a host. Repeating it changes nothing.
func (s *Service) SetMaintenance(ctx context.Context, in *metapb.SetMaintenanceRequest) (*metapb.HostPlan, error) {
	if err := s.changing.Acquire(ctx, 1); err != nil {
		return nil, leader.Status(err)
	}
	defer s.changing.Release(1)
	t, err := s.find(in.Host)
	if err != nil {
		return nil, leader.Status(err)
	}
	if t.absence.GetRemoving() {
		return nil, refused("it is being removed; to keep it, run \"pstorage host remove --cancel %s\"", t.id)
	}
	plan := &metapb.HostPlan{Host: t.info}
	var next *fsmpb.Absence
	if in.On {
		next = t.newAbsence(time.Now().Unix())
		plan.Warnings, err = s.checkMaintenance(t, in.Force)
	}
	switch {
	case err != nil:
	case in.DryRun, in.On == (t.absence != nil):
		err = s.leader.Verify(ctx)
	default:
		err = s.record(ctx, t.inventory, t.host, next)
	}
	return plan, leader.Status(err)
}

// checkMaintenance fails if clients would wait while the host is down. It also checks a host that
// is in maintenance already, since another one may have failed meanwhile.
func (s *Service) checkMaintenance(t *subject, force bool) (warnings []string, err error) {
	if !t.hasDaemons() {
		return nil, refused("it runs no servers and no front end, so it needs no maintenance mode")
	}
	obstacles, err := s.shutdownObstacles(t)
	if err != nil {
		return nil, err
	}
	if len(obstacles) > 0 && !force {
		return nil, refused("maintenance is not safe: %s; use --force to accept that I/O may stop", strings.Join(obstacles, "; "))
	}
	err = s.leader.View(func(v *fsm.View) error {
		warnings = present(s.openVolumes(v, t.host))
		return nil
	})
	return append(obstacles, warnings...), err
}

// shutdownObstacles says why clients would wait if the host went down now.
func (s *Service) shutdownObstacles(t *subject) ([]string, error) {
	if err := s.checkKnown(t); err != nil {
		return nil, err
	}
	obstacles, err := s.serviceObstacles(t.host)
	if err != nil {
		return nil, err
	}
	err = s.leader.View(func(v *fsm.View) error {
		obstacles = append(present(t.otherMaintenance(), quorumObstacle(t.live.members, t.memberIDs(), t.others(), false),
			s.replicaObstacle(v, t.serverIDs(), toWrite)), obstacles...)
		return nil
	})
	return obstacles, err
}

// describeObstacles repeats the check that has admitted a host to maintenance, because another host
// may have failed since. A check without a result is an obstacle too.
func (s *Service) describeObstacles(t *subject) {
	if t.info.Mode != metapb.HostInfo_MAINTENANCE {
		return
	}
	obstacles, err := s.shutdownObstacles(t)
	if err != nil {
		obstacles = []string{status.Convert(err).Message()}
	}
	t.info.Obstacles = obstacles
}

// otherMaintenance objects to a second storage host. New chunks are still placed on a host in
// maintenance, so it is not enough that the two share none now.
func (t *subject) otherMaintenance() string {
	for _, a := range t.others() {
		if !a.Removing && len(a.Servers) > 0 && len(t.servers) > 0 {
			return fmt.Sprintf("host %s is in maintenance", a.Name)
		}
	}
	return ""
}

func (s *Service) postponeRebuilds() {
	_ = s.leader.View(func(v *fsm.View) error { // without a state, this leader is ending
		servers := fsm.Shutdown(v).GetServers()
		for _, a := range v.Absences().Hosts {
			if !a.Removing {
				servers = append(servers, a.Servers...)
			}
		}
		s.leader.Sessions().SetMaintenance(servers)
		return nil
	})
}

// followMaintenance keeps the records current while disks and servers are replaced.
func (s *Service) followMaintenance(ctx context.Context) error {
	if err := s.changing.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.changing.Release(1)
	if err := s.shutdown.follow(ctx); err != nil {
		return err
	}
	s.postponeRebuilds()
	if len(s.absences()) == 0 {
		return nil
	}
	inv, err := s.inventory()
	if err != nil {
		return err
	}
	for _, h := range inv.hosts {
		switch a := h.absence; {
		case a == nil || a.Removing:
		case !h.hasDaemons():
			return s.record(ctx, inv, h, nil)
		case !proto.Equal(a, h.newAbsence(a.Since)):
			return s.record(ctx, inv, h, h.newAbsence(a.Since))
		}
	}
	return nil
}

// handOver moves leadership off an absent host, whenever that has won an election.
func (s *Service) handOver(ctx context.Context) {
	absences := s.absences()
	if len(absences) == 0 {
		s.leadsSince = time.Time{}
		return
	}
	var own *fsmpb.Absence
	var successor *metapb.Mds
	for _, m := range s.members.List() {
		i := slices.IndexFunc(absences, func(a *fsmpb.Absence) bool { return slices.Contains(a.Members, m.Id) })
		switch {
		case i >= 0 && m.Leader:
			own = absences[i]
		case i < 0 && m.State == metapb.Mds_AVAIL && (successor == nil || m.Behind < successor.Behind):
			successor = m
		}
	}
	if own == nil || successor == nil {
		s.leadsSince = time.Time{}
		return
	}
	if s.leadsSince.IsZero() { // the request that has started the absence is answered first
		s.leadsSince = time.Now()
		return
	}
	if len(s.leaving(own.Identities)) > 0 && time.Since(s.leadsSince) < handOverDelay {
		return
	}
	s.leader.FlushEvents(ctx)
	if err := s.members.HandOver(successor); err != nil {
		s.log.Warn("cannot move leadership off the host", "host", own.Name, "successor", successor.Id, "error", err)
	}
}
