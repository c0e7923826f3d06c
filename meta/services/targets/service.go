// Package targets is the registry of iSCSI targets on the leading metadata server: which volumes
// are served, by which node, to which initiators.
//
// # DESIGN
//
// The state machine has everything that must last (fsm/targets.go, luns.go, accounts.go). Each
// change is one entry of the log. Invariants here:
//
//   - Every decision belongs to the leader of one term (package leader), and to the revision of the
//     target that it read: the state machine refuses the change if the target has another revision
//     by then.
//   - A change that was made already succeeds again, whatever revision it names: a client that has
//     lost the answer asks again and gets it.
//   - Reports of nodes (what they serve, which initiators are connected) are in this leader's
//     memory alone. A node without a report since this leader began is unknown for silentAfter, and
//     requests that depend on it have to wait until then. After that it counts as silent, as does a
//     node that stops to call Sync.
//   - A node is known by its identity, whatever its name is (hosts.go). If two live nodes have the
//     same identity or name, the leader tells the second to serve nothing.
//   - A LUN's volume is deleted only when no client has a live lease on it; or when the node that
//     serves its target has the lease, and no initiator is connected there or the administrator has
//     forced it. The lease of any other client is never overridden: it runs out by itself.
//   - A kept LUN is added only while no client has a live lease on its volume, and its removal
//     deletes nothing.
//   - A target is started, and a started one gets a LUN, only while no mount has the files of the
//     LUNs open for writing.
//   - A removed initiator or LUN counts as unable to write only when the target's node has reported
//     that, or the target is stopped (access.go).
//   - A LUN that is temporarily offline comes back online whether or not its client survives. One
//     that an administrator has taken offline never does (temporary.go).
//   - Secrets are in the clear only in the answers to Sync, for the accounts of the node's own
//     targets. The server checks first that the host belongs to the caller (claim.go).
//
// Revisions in answers to Sync are digests of the answer: they are the same on every leader,
// whatever happened in between.
//
// Goroutines: those of gRPC's handlers, and that of Start. Locks: Service.mu guards the nodes and
// the channel that signals changes; the state machine is not read under it, and no other lock is
// taken while the state machine is read.
package targets

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/leader"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/targetpb"
)

// changeTries is how often a change that names no revision is repeated when the target has changed
// meanwhile.
const changeTries = 8

// Leader is what the registry uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	Verify(ctx context.Context) error
	Barrier(ctx context.Context) error
	Key() ([]byte, error)
	Removing(f *fsm.File, givesWay func(*fsmpb.Holder) bool) (end func(gone bool), err error)
	ExcludeWriters(ctx context.Context, files fsm.LUNFiles) (end func(), err error)
	Report(events.Event)
	Done() <-chan struct{}
}

// Service is the registry of one leader.
type Service struct {
	targetpb.UnimplementedTargetsServer
	leader Leader
	log    *slog.Logger
	began  time.Time
	clock  Clock // set by Start

	mu      sync.Mutex
	changed chan struct{}     // closed, and replaced, with every change of the registry
	nodes   map[string]*node  // by the key that their targets are registered under
	rivals  map[string]*rival // by place
}

// New returns the service of a leader.
func New(l Leader, log *slog.Logger) *Service {
	return &Service{leader: l, log: log, began: time.Now(), changed: make(chan struct{}), nodes: map[string]*node{}, rivals: map[string]*rival{}}
}

// propose commits a command and wakes the calls that wait for changes.
func (s *Service) propose(ctx context.Context, c *fsmpb.Command) (any, error) {
	r, err := s.leader.Propose(ctx, c)
	s.Changed()
	return r, err
}

// Changed wakes the calls that wait for changes.
func (s *Service) Changed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changedLocked()
}

func (s *Service) changedLocked() {
	close(s.changed)
	s.changed = make(chan struct{})
}

// current is a target as it was read, with its LUNs' volumes.
type current struct {
	*fsmpb.Target
	node    string // the name of its node
	floats  bool   // it spans hosts, or shares an address that moves between them
	volumes map[uint64]*fsm.File
}

// read returns a target by its stored name.
func (s *Service) read(name string) (*current, error) {
	out := &current{volumes: map[uint64]*fsm.File{}}
	err := s.leader.View(func(v *fsm.View) (err error) {
		if out.Target, err = v.Target(name); err != nil {
			return err
		}
		out.node, out.floats = s.nameOf(v, out.Host), fsm.Spans(out.Target) || len(out.Shared) > 0 && v.ServingNode(out.Host) != nil
		for _, l := range out.Luns {
			if out.volumes[l.File], err = v.File(l.File); err != nil {
				return err
			}
		}
		return nil
	})
	return out, err
}

// commandFor makes the command that changes a target, nil if the target is already as requested.
type commandFor func(now *current) (*fsmpb.Command, error)

// change reads a target, makes a command from it, commits that, and describes the result.
func (s *Service) change(ctx context.Context, name string, revision uint64, command commandFor) (*targetpb.Target, error) {
	name, err := fsm.TargetName(name)
	if err == nil {
		err = s.commit(ctx, name, revision, command)
	}
	if err != nil {
		return nil, leader.Status(err)
	}
	return s.one(name)
}

// commit makes and proposes the command. If it names no revision, commit repeats that when the
// target was changed, or a volume was opened, meanwhile.
func (s *Service) commit(ctx context.Context, name string, revision uint64, command commandFor) (err error) {
	for range changeTries {
		err = s.commitOnce(ctx, name, revision, command)
		if !errors.Is(err, fsm.ErrConflict) && (revision != 0 || !errors.Is(err, fsm.ErrRevision)) {
			break
		}
	}
	return err
}

func (s *Service) commitOnce(ctx context.Context, name string, revision uint64, command commandFor) error {
	now, err := s.read(name)
	if err != nil {
		return err
	}
	c, err := command(now)
	if err != nil || c == nil {
		return err
	}
	if err := now.at(revision); err != nil {
		return err
	}
	_, err = s.propose(ctx, c)
	return err
}

// at fails if the target has another revision; 0 stands for any.
func (now *current) at(revision uint64) error {
	if revision == 0 || revision == now.Revision {
		return nil
	}
	return fmt.Errorf("target %s: revision %d, now %d: %w", now.Name, revision, now.Revision, fsm.ErrRevision)
}

// one describes one target.
func (s *Service) one(name string) (out *targetpb.Target, err error) {
	err = s.leader.View(func(v *fsm.View) error {
		t, err := v.Target(name)
		if err == nil {
			out = s.describe(v, t, true)
		}
		return err
	})
	return out, leader.Status(err)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), fsm.ErrInvalid)
}

// refused is the error for a request that is refused now, and that waiting will not help.
func refused(format string, args ...any) error {
	return status.Errorf(codes.FailedPrecondition, format, args...)
}

func notYet(format string, args ...any) error {
	return fmt.Errorf("%s: %w", fmt.Sprintf(format, args...), leader.ErrNotYet)
}
