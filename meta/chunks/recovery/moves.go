package recovery

import (
	"context"
	"maps"
	"slices"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/chunkset"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

// maxMoves is the most chunks that are moved at a time, so that missing replicas do not wait for
// moves.
const maxMoves = 256

// moves is what the engine remembers of replicas that should be elsewhere. It only saves searches,
// so all of it may be lost. Only Run uses it.
type moves struct {
	fullSearch

	trims    map[fsm.ChunkKey]bool   // chunks that may have too many replicas now
	victims  map[fsm.ChunkKey]uint32 // the servers that replicas are being moved away from, for balance
	checking map[fsm.ChunkKey]bool   // chunks whose surplus replica waits for its check (surplus.go)
	deferred chunkset.Set            // misplaced chunks whose target had too many moves under way

	balancing balancing
}

// news is what has happened since the last pass over moves.
type news struct {
	arrived, failed []fsm.ChunkKey // attempts
	allocated       []fsm.ChunkKey
	slow            map[fsm.ChunkKey]straggler
	sessions        bool // a server has attached or disconnected
}

func newMoves() moves {
	return moves{trims: map[fsm.ChunkKey]bool{}, victims: map[fsm.ChunkKey]uint32{}, checking: map[fsm.ChunkKey]bool{}}
}

// mover is one pass over replicas that should be elsewhere, because their server is released, or
// for a better tier, failure domain or balance; and over replicas that a chunk has too many of.
type mover struct {
	*planner
	reported news
	ledger   *balance.Ledger
	roomy    []placement.Candidate // with the space that background work may take
	spares   changes
	leave    map[fsm.ChunkKey]uint32
	empty    []uint32 // released servers that no chunk needs any more

	starved map[fsm.ChunkKey][]uint32 // the servers that hold up writes to each chunk (starved.go, stragglers.go)
}

// takeNews applies what other goroutines have reported. It precedes the view of a pass.
func (e *Engine) takeNews() news {
	e.mu.Lock()
	n := e.news
	e.news = news{}
	e.mu.Unlock()
	for _, k := range n.arrived {
		e.trims[k] = true
	}
	for _, k := range n.failed {
		delete(e.victims, k)
		if e.balancing.round != nil { // it has counted the move, and a failing server gets a pause
			e.balancing.endRound(roundRest)
		}
	}
	rescan := e.rescan.Load()
	if rescan {
		e.searching.Store(true)
		e.rescan.Store(false)
		e.requestSearch()
	}
	if rescan || n.sessions {
		e.balancing.endRound(0)
		e.balancing.thorough = false // the lap so far proves nothing any more
	}
	return n
}

// move begins moves, and drops superfluous replicas.
func (e *Engine) move(ctx context.Context) error {
	m := &mover{reported: e.takeNews(), planner: e.newPlanner(), leave: map[fsm.ChunkKey]uint32{}}
	if err := m.look(m.survey); err != nil {
		return err
	}
	m.start(ctx)
	for _, server := range m.empty {
		if err := e.leader.DropServer(ctx, server); err != nil {
			return err
		}
		e.log.Info("released chunk server is empty; removing it", "server", server)
	}
	return m.spare(ctx)
}

// survey decides about moves.
func (m *mover) survey(v *fsm.View) {
	m.ledger, m.starved = balance.NewLedger(m.fleet), m.findStarved()
	m.roomy = m.fleet.For(balance.Background).Candidates()
	m.resumeChecked()
	for k := range m.trims {
		if m.chunk(k) {
			delete(m.trims, k)
		}
	}
	for k := range m.starved {
		m.chunk(k)
	}
	m.leaveStragglers()
	m.evacuate(v)
	m.followNews()
	m.lookThrough(v)
	m.resumeDeferred()
	(&balancer{mover: m, balancing: &m.balancing}).run()
	m.searching.Store(m.requested || m.looking && m.unsettled || len(m.checking) > 0)
}

// saturated reports whether enough work is under way for a search to pause.
func (m *mover) saturated() bool {
	return len(m.active)+len(m.checking) >= maxMoves || m.spares.count >= maxEntry
}

// evacuate begins moves of replicas on released servers.
func (m *mover) evacuate(v *fsm.View) {
	for _, id := range slices.Sorted(maps.Keys(m.fleet)) {
		if s := v.Server(id); s == nil || !s.Releasing {
			continue
		}
		left := false
		v.Replicas(id, func(b *fsm.Block) bool {
			return b.Each(func(index uint32) bool {
				left = true
				m.chunk(fsm.ChunkKey{File: b.File, Index: index})
				return !m.saturated()
			})
		})
		if !left && !m.needed(v, id) {
			m.empty = append(m.empty, id)
		}
	}
}

// needed tells whether a chunk without enough replicas has the server on record as a former member.
// If a server was away for too long, all of its replicas are dropped before others replace them.
func (m *mover) needed(v *fsm.View, server uint32) (yes bool) {
	var c fsm.Chunk
	v.Watch(0, fsm.ChunkKey{}, func(_ int, k fsm.ChunkKey) bool {
		if v.Chunk(k, &c) && slices.ContainsFunc(c.Former, func(f fsm.FormerMember) bool { return f.Server == server && !f.Corrupt }) {
			f := m.file(k.File)
			yes = f != nil && len(m.fleet.Staying(c.Insync)) < int(f.Policy.Norm)
		}
		return !yes
	})
	return yes
}

// chunk decides about one chunk, and tells whether that was possible now.
func (m *mover) chunk(k fsm.ChunkKey) bool {
	var c fsm.Chunk
	if !m.view.Chunk(k, &c) || m.leave[k] != 0 {
		return true
	}
	if m.active[k] != nil || m.clearing[k] || len(c.Syncing) > 0 {
		return false
	}
	f := m.file(k.File)
	if !m.may(k, &c, f) {
		return false
	}
	norm, want := int(f.Policy.Norm), placement.WantOf(f.Policy, m.set.StrictFailureDomain)
	if len(m.fleet.Staying(c.Insync)) < norm {
		m.fill(k, &c, f)
		m.relieve(k, &c, f, want)
		return true
	}
	if victim, ok := m.victim(k, &c, norm, want); ok {
		if !MaySpare(m.sessions, m.fleet, k, &c, victim, norm) {
			return false
		}
		// The victim may have the only right version.
		if !m.leader.Compared(m.view, k) || m.view.HasUnsavedVersions(k) || !m.isRedundant(k, &c, victim) {
			m.victims[k] = victim
			return false
		}
		m.leave[k] = victim
		dependOn(m.spares.add(k, &fsmpb.Change{Version: c.Version, Drop: []uint32{victim}}), f.Node.Epoch, !f.Reconciled())
		return true
	}
	m.notePlacement(k, &c)
	if !m.relieve(k, &c, f, want) && !m.stopped {
		m.improve(k, &c, f, want)
	}
	return true
}

// victim chooses the replica that a chunk with too many loses.
func (m *mover) victim(k fsm.ChunkKey, c *fsm.Chunk, norm int, want placement.Want) (uint32, bool) {
	worst, ok := m.fleet.Superfluous(c.Insync, norm, want, m.ledger)
	meant := m.victims[k]
	delete(m.victims, k)
	if ok && !m.fleet.Leaving(worst) && slices.Contains(c.Insync, meant) {
		return meant, true
	}
	return worst, ok
}

// improve moves a replica to a better place, for a chunk that has enough of them.
func (m *mover) improve(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File, want placement.Want) {
	if len(m.active) >= maxMoves {
		return
	}
	switch to, ok := m.fleet.Better(c.Insync, want, m.roomy, balance.RoomChunks*f.Policy.ChunkSize); {
	case !ok:
	case m.targets[to] >= maxPerTarget, m.admit(to, balance.Background, m.sizeOf(c, f)) == balance.Busy:
		m.deferred.Add(k)
	default:
		m.moveGently(k, c, f, to)
	}
}

// resumeDeferred continues with the misplaced chunks that a search has found, until one has to wait
// again.
func (m *mover) resumeDeferred() {
	for _, k := range m.deferred.Some(maxMoves) {
		if m.saturated() {
			return
		}
		m.deferred.Remove(k)
		if m.chunk(k); m.deferred.Has(k) {
			return
		}
	}
}

// moveGently begins a move that no client waits for, if the server can take it.
func (m *mover) moveGently(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File, to uint32) bool {
	if !m.usable(to, k, maxPerTarget) || m.admit(to, balance.Background, m.sizeOf(c, f)) != balance.Fits || !m.mayOverwrite(k, c, to) {
		return false
	}
	m.begin(k, c, f, []target{{to, isFormer(c, to)}}, true)
	m.active[k].gentle = true
	return true
}

// spare commits that superfluous replicas are no members any more, and has them removed, since the
// other replicas have their data.
func (m *mover) spare(ctx context.Context) error {
	if m.spares.count == 0 {
		return nil
	}
	for k := range m.leave {
		m.trims[k] = true // it may have to stay after all, or there may be one more
	}
	if m.leader.LeftOut().Has(rules.R12) {
		m.removeMembers(ctx)
	}
	outcomes, err := m.leader.Alter(ctx, m.spares.order)
	if err != nil {
		return err
	}
	m.sessions.Publish(outcomes)
	gone := map[uint32][]fsm.ChunkKey{}
	for _, o := range outcomes {
		if o.Err == nil {
			gone[m.leave[o.Key]] = append(gone[m.leave[o.Key]], o.Key)
		}
	}
	for server, keys := range gone {
		m.metrics.spared.Add(float64(len(keys)))
		m.work.Go(func() { m.removeStale(ctx, server, keys) })
	}
	m.Kick()
	return nil
}

// arrived notes that a new replica is in sync and serves clients, so that the chunk may have one
// too many now.
func (e *Engine) arrived(keys []fsm.ChunkKey) {
	e.mu.Lock()
	e.news.arrived = append(e.news.arrived, keys...)
	e.mu.Unlock()
	e.Kick()
}
