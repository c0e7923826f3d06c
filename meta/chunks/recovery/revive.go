package recovery

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/fanout"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/scrubpb"
)

// A chunk without any member left may still have the replica of a former one. Reviving makes the
// newest of those the only member, in one of two ways:
//
//   - A salvage follows when all members were dropped by force. The replica keeps its complete
//     layers. It sets the others aside, and shows lost blocks in their place.
//   - An administrator can continue from the replica as it is, or have the layers restored that a
//     salvage has set aside (outdated.go, restore.go).
//
// The server changes its replica first, and one entry then replaces the members. Both steps can be
// repeated.

// reviveStreams is how many replicas are revived at a time.
const reviveStreams = 16

// revivals is the state of the work on outdated replicas.
type revivals struct {
	turn      chan struct{} // held from the choice of replicas until their commit
	releasing atomic.Bool
	chosen    atomic.Bool // some chunk may be waiting for its restoration
	nextLook  time.Time   // only Run uses it

	mayInspect atomic.Bool // a report has met a replica that was not inspected
	inspecting atomic.Bool

	mu          sync.Mutex
	report      outdatedReport
	inspections map[fsm.ChunkKey]inspection
}

// revival is the work on one chunk.
type revival struct {
	key     fsm.ChunkKey
	version uint64
	within  uint64 // blocks before the end of the volume
	session *sessions.Session
	order   *scrubpb.Revive
	result  *scrubpb.Revived
	err     error
}

// salvage plans the salvage of a chunk whose members were all dropped. It waits for the server
// without a limit, because recreating the chunk would give up the replica.
func (p *planner) salvage(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File, from fsm.Departure) {
	if len(c.Syncing) == 0 && p.sessions.Get(from.Server) != nil && !p.pauses.on(k, from.Server) {
		p.beginOn(from.Server, k, c, f).salvage = true
	}
}

// beginOn plans an attempt that recreateLost carries out on one server.
func (p *planner) beginOn(server uint32, k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File) *attempt {
	a := &attempt{key: k, version: c.Version, targets: []target{{server, true}}, recreate: true, path: f.Path}
	p.workload.add(a)
	p.attempts = append(p.attempts, a)
	return a
}

func (e *Engine) salvageAll(ctx context.Context, batch []*attempt) {
	versions := map[fsm.ChunkKey]uint64{}
	for _, a := range batch {
		versions[a.key] = a.version
	}
	done, err := e.revive(ctx, versions, scrubpb.Revive_SALVAGE)
	if err != nil && ctx.Err() == nil {
		e.log.Warn("recovery", "step", "salvage outdated replicas", "error", err)
	}
	good := map[*attempt]int{}
	for _, a := range batch {
		if done[a.key] {
			good[a] = 1
		}
	}
	e.finish(batch, good)
}

// revive revives those chunks that still have their versions. It returns the ones that have
// changed, and the first error of any other.
func (e *Engine) revive(ctx context.Context, versions map[fsm.ChunkKey]uint64, step scrubpb.Revive_Step) (done map[fsm.ChunkKey]bool, _ error) {
	select {
	case e.revivals.turn <- struct{}{}:
		defer func() { <-e.revivals.turn }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var all []*revival
	err := e.leader.View(func(v *fsm.View) error {
		for k, version := range versions {
			if r := e.newRevival(v, k, version, step); r != nil {
				all = append(all, r)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	_ = fanout.Run(len(all), reviveStreams, func(i int) error { all[i].send(ctx); return nil })
	return e.commitRevivals(ctx, all)
}

func (e *Engine) newRevival(v *fsm.View, k fsm.ChunkKey, version uint64, step scrubpb.Revive_Step) *revival {
	var c fsm.Chunk
	f, err := v.File(k.File)
	if err != nil || !v.Chunk(k, &c) || c.Version != version {
		return nil
	}
	from, found := fsm.OutdatedOf(v).Best(&c)
	s := e.sessions.Get(from.Server)
	if !found || s == nil || c.Member(from.Server) {
		return nil
	}
	return &revival{key: k, version: version, within: f.BlocksIn(k.Index), session: s,
		order: &scrubpb.Revive{Step: step, Chunk: chunkName(k), Departed: from.Version, Complete: fsm.OutdatedOf(v).Complete(f.Node, from),
			Layers: f.Node.Layers, Blocks: f.Blocks(), Epoch: f.Node.Epoch}}
}

func chunkName(k fsm.ChunkKey) *scrubpb.Chunk { return &scrubpb.Chunk{File: k.File, Index: k.Index} }

// send first demotes the replica. That undoes a revival which was not committed, and no earlier
// command of the server's queue can arrive afterward.
func (r *revival) send(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, stepWait)
	defer cancel()
	_, demoted := r.session.Demote([]fsm.ChunkKey{r.key})
	if demoted.Wait(ctx); ctx.Err() != nil { // after any other failure, the server refuses the order
		r.err = ctx.Err()
		return
	}
	r.result, r.err = orderRevive(ctx, r.session, r.order)
}

func orderRevive(ctx context.Context, s *sessions.Session, order *scrubpb.Revive) (*scrubpb.Revived, error) {
	r, err := s.Do(ctx, &metapb.Command{Command: &metapb.Command_Revive{Revive: order}}, pullStall)
	if err == nil && r.GetRevived() == nil {
		err = sessions.ErrProtocol
	}
	return r.GetRevived(), err
}

// change returns the entry's part for a chunk. A replica that is unusable loses its departure, so
// that the next one gets its turn.
func (r *revival) change() *fsmpb.Change {
	ch := &fsmpb.Change{Version: r.version, Revived: r.session.ID}
	switch {
	case r.result.GetUnusable():
		return &fsmpb.Change{Version: r.version, Drop: []uint32{r.session.ID}, Corrupt: true}
	case r.order.Step == scrubpb.Revive_CONTINUE:
		ch.Lost, ch.Outdated, ch.KeptLayer = true, true, r.result.Kept
	case r.result.GetMasked():
		ch.LostBlocks, ch.KeptLayer = r.within, r.result.Kept
	}
	return ch
}

func (e *Engine) commitRevivals(ctx context.Context, all []*revival) (done map[fsm.ChunkKey]bool, first error) {
	var entry changes
	sent, done := map[fsm.ChunkKey]*revival{}, map[fsm.ChunkKey]bool{}
	for _, r := range all {
		if r.err == nil && e.sessions.Get(r.session.ID) != r.session { // its admission has made the replica stale again
			r.err = sessions.ErrGone
		}
		if r.err == nil {
			entry.add(r.key, r.change()).Epoch = r.order.Epoch
			sent[r.key] = r
		} else if first == nil {
			first = r.err
		}
	}
	if entry.count == 0 {
		return done, first
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stepWait) // an impatient client must not leave the outcome unknown
	defer cancel()
	outcomes, err := e.leader.Alter(ctx, entry.order)
	if err != nil {
		for _, r := range sent { // the entry may be committed, and only an inventory tells the leader the replica's state
			r.session.End(err)
		}
		return done, err
	}
	for _, o := range outcomes {
		if done[o.Key] = o.Err == nil; o.Err == nil {
			e.revived(sent[o.Key], o)
		}
	}
	e.sessions.Publish(outcomes)
	e.Kick()
	return done, first
}

func (e *Engine) revived(r *revival, o fsm.Outcome) {
	if r.result.GetUnusable() {
		return
	}
	r.session.Damaged.Set(r.key, false)
	if r.session.Clear(r.key); r.order.Step == scrubpb.Revive_CONTINUE {
		r.session.SetHealth(r.key, sessions.Outdated)
	}
	e.log.Warn("continuing with the replica of a former member", "file", r.key.File, "chunk", r.key.Index, "server", r.session.ID,
		"dropped", o.Before.Insync, "step", r.order.Step, "masked", r.result.GetMasked())
}
