// Package hosts treats a host with all of its daemons as one object. It lists hosts, puts them into
// maintenance, removes them, and shuts all of them down. It also compares their disk keys, and has
// them test each other's data ports.
//
// # DESIGN
//
// The state has no record of a host. Its servers, front end and certificates are grouped by their
// certificate or else by the host's name (inventory.go).
//
// Maintenance and removal are absences (fsmpb.Absence), which the state stores in one list. While a
// host is listed, its HA node counts as drained, and its metadata server hands leadership over. The
// chunk servers of a host in maintenance do not go offline (sessions.Registry.SetMaintenance).
//
// A request only checks that an absence is safe (checks.go) and records it. The leader does the
// rest (removal.go), so the caller or the leader may fail at any time.
//
// Invariants:
//   - An absence is recorded only if the list is still the one that it was checked against.
//   - A removal affects only the servers and certificates that the host had when it was confirmed,
//     even if another host takes its name.
//   - A chunk server is dropped with its replicas only if it was confirmed as down, and each of its
//     chunks has a healthy replica elsewhere.
//
// Goroutines: one follows the list, one advances removals, and one tests ports. Service.changing is
// held while the list or the record of a shutdown changes, and during the steps that a canceled
// removal must not take. Service.mu is taken last, and nothing blocks under it.
package hosts

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/internal/retry"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/hapb"
	"pstorage/meta/leader"
	"pstorage/meta/metapb"
)

// interval is how often the leader acts on the absences.
const interval = 500 * time.Millisecond

// Members controls the metadata servers and the certificates.
type Members interface {
	List() []*metapb.Mds
	HandOver(to *metapb.Mds) error
	RemoveMds(context.Context, *metapb.RemoveMdsRequest) (*metapb.RemoveMdsReply, error)
	RevokeNode(context.Context, *metapb.RevokeNodeRequest) (*metapb.RevokeNodeReply, error)
}

// HA is high availability. A node is named by its host's identity.
type HA interface {
	Obstacles(node string) ([]string, error)
	Leaving(node string) []string
	InUse() []string
	Leave(context.Context, *hapb.LeaveRequest) (*hapb.LeaveReply, error)
}

// Service answers the calls about hosts during one leader's term.
type Service struct {
	metapb.UnimplementedHostsServer

	leader  *leader.Leader
	members Members
	ha      HA
	log     *slog.Logger

	changing   *semaphore.Weighted
	leadsSince time.Time // when this leader found its own host absent; only handOver uses it
	shutdown   *shutdown
	ports      *portWatch

	mu       sync.Mutex
	progress map[hostKey]progress
}

// New returns the service of a leader. It does nothing in the background before Run.
func New(l *leader.Leader, members Members, ha HA, log *slog.Logger) *Service {
	s := &Service{leader: l, members: members, ha: ha, log: log, changing: semaphore.NewWeighted(1), progress: map[hostKey]progress{}}
	s.shutdown, s.ports = &shutdown{leader: l, members: members, ha: ha, began: time.Now()}, &portWatch{}
	s.postponeRebuilds()
	return s
}

// Run acts on the absences until the context ends.
func (s *Service) Run(ctx context.Context) {
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() { retry.Every(ctx.Done(), interval, nil, func() { s.advanceRemovals(ctx) }) })
	others.Go(func() { retry.Every(ctx.Done(), portInterval, nil, func() { s.testPorts(ctx) }) })
	retry.Every(ctx.Done(), interval, nil, func() {
		if err := s.followMaintenance(ctx); err != nil && ctx.Err() == nil {
			s.log.Warn("cannot update the hosts in maintenance", "error", err)
		}
		s.handOver(ctx)
	})
}

// absences returns none if this leader is ending.
func (s *Service) absences() (all []*fsmpb.Absence) {
	_ = s.leader.View(func(v *fsm.View) error { all = v.Absences().Hosts; return nil })
	return all
}

// record replaces a host's absence, or with nil deletes it. It fails with fsm.ErrConflict if the
// list has changed since the inventory was taken. s.changing is held.
func (s *Service) record(ctx context.Context, inv *inventory, h *host, next *fsmpb.Absence) error {
	list := slices.DeleteFunc(slices.Clone(inv.absences.Hosts), func(a *fsmpb.Absence) bool { return a == h.absence })
	if next != nil {
		list = append(list, next)
	}
	_, err := s.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_SetAbsences{
		SetAbsences: &fsmpb.Absences{Revision: inv.absences.Revision, Hosts: list}}})
	s.postponeRebuilds()
	return err
}

func refused(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}
