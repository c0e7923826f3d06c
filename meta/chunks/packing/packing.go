// Package packing runs on the leading metadata server. It has chunks packed and unpacked as their
// attributes and their use demand, and keeps the shards of packs complete and well placed. The
// chunk servers do the work (cs/packer), and R24 in docs/internals/rules.md has the rules.
//
// # Invariant
//
// Every step leaves a state that needs no repair, so a job can end anywhere, and a new leader
// remembers nothing. It asks the replicas which packs they use, and releases the others.
//
// # Goroutines and locks
//
// The converter and the keeper each have a goroutine, and one more for each job. A chunk has at
// most one job of the converter, and a pack at most one of the keeper. Their mutexes are taken
// last, so a caller may hold its own, or a view of the state machine. The auditor has a goroutine,
// and no mutex.
package packing

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/monitoring/events"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

const (
	// orderStall is how long a chunk server may be silent about an order.
	orderStall = 30 * time.Second
	// searchShare bounds the share of the time that is spent searching for work.
	searchShare = 20
)

// Leader is what the package uses of the leading metadata server.
type Leader interface {
	View(func(*fsm.View) error) error
	Propose(ctx context.Context, c *fsmpb.Command) (any, error)
	Alter(ctx context.Context, files []*fsmpb.FileChanges) ([]fsm.Outcome, error)
	// Barrier returns when the outcome of every earlier proposal has been applied.
	Barrier(ctx context.Context) error
	Settings() config.Settings
	// Compared reports whether a chunk was checked for diverged replicas since the upgrade (R22keep).
	Compared(v *fsm.View, k fsm.ChunkKey) bool
	// CheckEqual scrubs a chunk, and fails unless its replicas are intact and read the same. Corrupt
	// replicas are then repaired, and diverged blocks reported.
	CheckEqual(ctx context.Context, k fsm.ChunkKey, version uint64) error
	// UsableReplicas returns a lower bound on the usable replicas of each chunk of a file.
	UsableReplicas(v *fsm.View, file uint64) uint32
	// VerifyReplica orders a server to verify a replica or a shard.
	VerifyReplica(server uint32, k fsm.ChunkKey)
	// Report adds an event to the cluster's log.
	Report(events.Event)
	LeftOut() rules.Set
}

// Recovery is what the package uses of the recovery of replicas.
type Recovery interface {
	// Stopped reports whether the data of offline servers is not to be rebuilt.
	Stopped() bool
	// Kick starts a search for replicas to rebuild.
	Kick()
	// Sweep has the garbage removed soon.
	Sweep()
}

// cluster is what the converter and the keeper share.
type cluster struct {
	leader   Leader
	recovery Recovery
	sessions *sessions.Registry
	log      *slog.Logger
	hosts    hostLimits
}

// Engine does the packing of one leader.
type Engine struct {
	converter *converter
	keeper    *keeper
	auditor   *auditor
	done      chan struct{}
}

// New returns an engine that does nothing before Run.
func New(l Leader, r Recovery, s *sessions.Registry, log *slog.Logger) *Engine {
	c := &cluster{l, r, s, log, newHostLimits()}
	k := newKeeper(c)
	return &Engine{converter: newConverter(c, k.isLost), keeper: k, auditor: &auditor{cluster: c}, done: make(chan struct{})}
}

// Run works until the context ends.
func (e *Engine) Run(ctx context.Context) {
	defer close(e.done)
	var work sync.WaitGroup
	work.Go(func() { e.converter.run(ctx) })
	work.Go(func() { e.keeper.run(ctx) })
	work.Go(func() { e.auditor.run(ctx) })
	work.Wait()
}

// Done is closed when Run has returned.
func (e *Engine) Done() <-chan struct{} { return e.done }

// Rescan makes the engine search soon, because attributes or locations have changed. It does not
// block.
func (e *Engine) Rescan() {
	e.SessionsChanged()
	e.auditor.due.Store(true)
}

// SessionsChanged reports that a server has attached or disconnected. That changes no failure
// domain, so it needs no audit of all chunks.
func (e *Engine) SessionsChanged() {
	e.converter.wake()
	e.keeper.wake()
}

// Converting reports whether a chunk has a job of the converter.
func (e *Engine) Converting(k fsm.ChunkKey) bool {
	e.converter.mu.Lock()
	defer e.converter.mu.Unlock()
	return e.converter.active[k]
}

// Locate answers a reader's question where the shards of a pack are.
func (e *Engine) Locate(in *packpb.GetPackRequest) (at *packpb.Located, err error) {
	c := e.keeper.cluster
	err = c.leader.View(func(v *fsm.View) error {
		p := v.Packs().Get(in.Id)
		if p == nil {
			return fmt.Errorf("pack %d: %w", in.Id, fsm.ErrNotFound)
		}
		at = locate(v, p)
		return nil
	})
	for number, s := range at.GetPack().GetShards() {
		if c.leader.LeftOut().Has(rules.ShardLost) && c.sessions.Get(s.Server) == nil {
			at.Addresses[number] = ""
		}
		if slices.Contains(in.Corrupt, uint32(number)) && s.Server != 0 {
			c.leader.VerifyReplica(s.Server, fsm.ShardKey(at.Pack.Name(number)))
		}
	}
	return at, err
}

func locate(v *fsm.View, p *packpb.Pack) *packpb.Located {
	at := &packpb.Located{Pack: p, Addresses: make([]string, len(p.Shards))}
	for i, s := range p.Shards {
		if server := v.Server(s.Server); server != nil && !server.Dropped {
			at.Addresses[i] = server.Address
		}
	}
	return at
}

func (c *cluster) commit(ctx context.Context, change *packpb.Change) (any, error) {
	return c.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Pack{Pack: change}})
}

// reserve returns the ID of a new pack, or the number of a new copy of one of a pack's shards.
func (c *cluster) reserve(ctx context.Context, pack uint64) (uint64, error) {
	result, err := c.commit(ctx, &packpb.Change{Change: &packpb.Change_Reserve{Reserve: &packpb.Reserve{Pack: pack}}})
	number, _ := result.(uint64)
	return number, err
}

// session returns the session of a server that can take orders.
func (c *cluster) session(server uint32) (*sessions.Session, error) {
	s := c.sessions.Get(server)
	if s == nil {
		return nil, fmt.Errorf("chunk server %d: %w", server, sessions.ErrGone)
	}
	return s, nil
}

// order waits for a server to carry out an order. An outcome may come with an error.
func (c *cluster) order(ctx context.Context, server uint32, o *packpb.Order) (*packpb.Outcome, error) {
	s, err := c.session(server)
	if err != nil {
		return nil, err
	}
	release, err := c.hosts.admit(ctx, cmp.Or(s.Host, s.Address), o)
	if err != nil {
		return nil, err
	}
	defer release()
	o.BytesPerSecond = c.leader.Settings().RecoveryRate
	r, err := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Pack{Pack: o}}, orderStall)
	return r.GetPack(), err
}
