package hosts

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"pstorage/internal/catalog"
	"pstorage/internal/english"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/daemons"
	"pstorage/meta/monitoring/health"
)

const (
	// bootTimeout is how long a leader waits for the daemons that ran before a shutdown.
	bootTimeout = 10 * time.Minute
	// settleTime is how long all of them must be back, so that their targets have started.
	settleTime = 5 * time.Second
	// requestTimeout is the silence after which the command counts as interrupted.
	requestTimeout = 30 * time.Second
)

// stages has the kinds of daemons that each stage stops.
var stages = [][]string{
	metapb.ShutDownRequest_FRONT_ENDS:    {daemons.Targets, daemons.Mount},
	metapb.ShutDownRequest_CHUNK_SERVERS: {daemons.ChunkServer},
	metapb.ShutDownRequest_METADATA:      {daemons.MetadataServer},
}

// shutdown stops all daemons in order. It first records which of them run. While that record
// exists, nothing is rebuilt for them, no resource fails over, and no vote moves, so hosts can stop
// and boot at any pace. Only a request stops daemons, never the record, so they come back by
// themselves.
type shutdown struct {
	leader  *leader.Leader
	members Members
	ha      HA
	began   time.Time // this leader's term

	// Guarded by Service.changing.
	requested time.Time // the last request
	complete  time.Time // since when all recorded daemons are up
	leased    time.Time // since when only leases delay the shutdown
}

// ShutDown advances a shutdown up to a stage, and reports what it waits for.
func (s *Service) ShutDown(ctx context.Context, in *metapb.ShutDownRequest) (*metapb.ShutDownReply, error) {
	if in.Stage < 0 || int(in.Stage) >= len(stages) {
		return nil, leader.Status(fmt.Errorf("stage %d: %w", in.Stage, fsm.ErrInvalid))
	}
	if err := s.changing.Acquire(ctx, 1); err != nil {
		return nil, leader.Status(err)
	}
	defer s.changing.Release(1)
	out, err := &metapb.ShutDownReply{}, s.leader.Verify(ctx)
	switch {
	case err != nil:
	case in.Cancel:
		err = s.shutdown.end(ctx)
	case !s.leader.Daemons().Complete():
		out.Pending = []string{"the daemons to report to the new metadata leader"}
	case in.Stage == metapb.ShutDownRequest_CHECK:
		out.Warnings, err = s.shutdown.check(in.Force)
	default:
		if err = s.shutdown.record(ctx); err == nil {
			s.postponeRebuilds()
			err = s.shutdown.stop(ctx, in, out)
		}
	}
	return out, leader.Status(err)
}

// check refuses while clients would lose their volumes, or daemons would keep running.
func (s *shutdown) check(force bool) (warnings []string, err error) {
	stoppable, hasMetadata := map[uint64]bool{}, false // chunk servers
	for _, d := range s.leader.Daemons().List().Daemons {
		switch {
		case !slices.Contains(slices.Concat(stages...), d.Kind):
		case d.SilentUnix != 0:
			warnings = append(warnings, daemons.Describe(d)+" is unreachable, and will not be stopped")
		case !d.TakesOrders:
			return nil, refused("%s is too old to be stopped remotely; upgrade and restart it", daemons.Describe(d))
		case d.Kind == daemons.ChunkServer:
			stoppable[d.Number] = true
		case d.Kind == daemons.MetadataServer:
			hasMetadata = true
		}
	}
	if !hasMetadata {
		return nil, refused("this cluster does not run as separate daemons; stop its process instead")
	}
	var open, unstoppable []string
	err = s.leader.View(func(v *fsm.View) error {
		open = s.leader.OpenOn(v, func(_, _ string) bool { return true })
		for _, id := range s.running(v, nil).Servers {
			if !stoppable[uint64(id)] {
				unstoppable = append(unstoppable, fmt.Sprint(id))
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	for _, o := range []struct {
		names                []string
		format, noun, remedy string
	}{
		{volumeNames(open), "clients have %s open", "volume", "stop the clients, or use --force to cut them off"},
		{s.ha.InUse(), "clients are connected to %s", "resource", "stop the clients, or use --force to cut them off"},
		{unstoppable, "%s cannot be stopped remotely", "chunk server", "upgrade and restart the daemons, or use --force to leave them running"},
	} {
		if len(o.names) == 0 {
			continue
		}
		obstacle := fmt.Sprintf(o.format, english.Names(o.noun, o.names, len(o.names)))
		if warnings = append(warnings, obstacle); !force {
			return nil, refused("%s; %s", obstacle, o.remedy)
		}
	}
	return warnings, nil
}

func volumeNames(paths []string) (names []string) {
	for _, p := range paths {
		names = append(names, strings.TrimPrefix(p, "/"))
	}
	return names
}

// awaitLeases returns what the chunk servers must stay up for. Confirmations are not enough: a new
// leader does not know the front ends that are still flushing, and a client that takes no orders
// may have opened a volume since the check.
func (s *shutdown) awaitLeases() (pending []string, err error) {
	var open []string
	if err = s.leader.View(func(v *fsm.View) error { open = volumeNames(s.leader.Leased(v)); return nil }); err != nil || len(open) == 0 {
		s.leased = time.Time{}
		return nil, err
	}
	if s.leased.IsZero() {
		s.leased = time.Now()
	}
	names := english.Names("volume", open, len(open))
	if time.Since(s.leased) > daemons.StopTimeout {
		s.leased = time.Time{}
		return nil, refused("the front ends have stopped, but clients still have %s open; stop the clients, or use --force to cut them off", names)
	}
	return []string{"clients to close " + names}, nil
}

// running returns the daemons that are up.
func (s *shutdown) running(v *fsm.View, members []*metapb.Mds) *fsmpb.Shutdown {
	up := &fsmpb.Shutdown{}
	for _, r := range v.Servers() {
		if session := s.leader.Sessions().Get(r.Id); session != nil && session.Up() {
			up.Servers = append(up.Servers, r.Id)
		}
	}
	for _, m := range members {
		if m.State == metapb.Mds_AVAIL || m.State == metapb.Mds_STANDBY {
			up.Members = append(up.Members, m.Id)
		}
	}
	for _, n := range v.ServingNodes() {
		if s.leader.NodeLeft(n.Id) > 0 {
			up.Nodes = append(up.Nodes, n.Id)
		}
	}
	return up
}

// observe returns the record, which may be nil, and the daemons that are up.
func (s *shutdown) observe() (record, up *fsmpb.Shutdown, err error) {
	members := s.members.List()
	err = s.leader.View(func(v *fsm.View) error {
		record, up = fsm.Shutdown(v), s.running(v, members)
		return nil
	})
	return record, up, err
}

// record adds the running daemons to the record.
func (s *shutdown) record(ctx context.Context) error {
	s.requested = time.Now()
	old, up, err := s.observe()
	if err != nil {
		return err
	}
	next := &fsmpb.Shutdown{Since: cmp.Or(old.GetSince(), time.Now().Unix()), Servers: union(old.GetServers(), up.Servers),
		Members: union(old.GetMembers(), up.Members), Nodes: union(old.GetNodes(), up.Nodes)}
	if proto.Equal(old, next) {
		return nil
	}
	return s.set(ctx, next)
}

func union[T cmp.Ordered](a, b []T) []T {
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}

func (s *shutdown) set(ctx context.Context, record *fsmpb.Shutdown) error {
	_, err := s.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetShutdown{SetShutdown: record}})
	return err
}

// stop orders the daemons of the first unfinished stage to stop.
func (s *shutdown) stop(ctx context.Context, in *metapb.ShutDownRequest, out *metapb.ShutDownReply) (err error) {
	for _, m := range s.members.List() {
		if m.State != metapb.Mds_UNAVAIL {
			out.Addresses = append(out.Addresses, m.ClientAddress)
		}
	}
	for stage, kinds := range stages[:min(in.Stage, metapb.ShutDownRequest_CHUNK_SERVERS)+1] {
		p := s.leader.Daemons().Stop(kinds...)
		for _, name := range p.Overdue {
			p.Failed = append(p.Failed, fmt.Sprintf("%s: no confirmation within %v", name, daemons.StopTimeout))
		}
		if len(p.Failed) > 0 && !in.Force {
			return refused("not all daemons have stopped cleanly (%s); check their logs, and use --force to continue", strings.Join(p.Failed, "; "))
		}
		if out.Pending, out.Warnings = p.Pending, append(out.Warnings, p.Failed...); len(p.Pending) > 0 {
			return nil
		}
		if stage == int(metapb.ShutDownRequest_FRONT_ENDS) && !in.Force {
			if out.Pending, err = s.awaitLeases(); err != nil || len(out.Pending) > 0 {
				return err
			}
		}
	}
	if in.Stage == metapb.ShutDownRequest_METADATA { // no leader remains to take their confirmations
		s.leader.FlushEvents(ctx)
		s.leader.Daemons().Stop(stages[in.Stage]...)
	}
	return nil
}

// follow ends the shutdown when the daemons are back, or have had their time.
func (s *shutdown) follow(ctx context.Context) error {
	recorded := false
	if err := s.leader.View(func(v *fsm.View) error { recorded = fsm.Shutdown(v) != nil; return nil }); err != nil || !recorded {
		return err
	}
	record, up, err := s.observe()
	if err != nil {
		return err
	}
	if missing(record, up) > 0 || time.Since(s.requested) < requestTimeout {
		s.complete = time.Time{}
	} else if s.complete.IsZero() {
		s.complete = time.Now()
	}
	settled := !s.complete.IsZero() && time.Since(s.complete) >= settleTime
	if settled || min(time.Since(s.began), time.Since(s.requested)) > bootTimeout {
		return s.end(ctx)
	}
	return nil
}

func (s *shutdown) end(ctx context.Context) error {
	s.leader.Daemons().ForgetStops()
	s.complete, s.leased = time.Time{}, time.Time{}
	return s.set(ctx, &fsmpb.Shutdown{})
}

// missing counts the recorded daemons that are not up.
func missing(record, up *fsmpb.Shutdown) int {
	return len(union(record.Servers, up.Servers)) - len(up.Servers) + len(union(record.Members, up.Members)) - len(up.Members) +
		len(union(record.Nodes, up.Nodes)) - len(up.Nodes)
}

func (s *shutdown) condition(v *fsm.View, add func(health.Condition)) {
	if record := fsm.Shutdown(v); record != nil {
		add(health.Condition{Code: catalog.ClusterShutdown, Since: time.Unix(record.Since, 0), Planned: true,
			What: fmt.Sprintf("the cluster is shutting down or starting up. Rebuilds and failovers wait up to %s for all daemons to return",
				english.Duration(bootTimeout))})
	}
}
