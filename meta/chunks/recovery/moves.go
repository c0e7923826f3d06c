package recovery

import (
	"context"
	"maps"
	"slices"
	"time"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

const (
	// maxMoves is the most chunks that are moved at a time, so that missing replicas do not wait for
	// moves.
	maxMoves = 256
	// maxRound is the most moves in one round of balancing. roundRest is the pause after a round, in
	// which heartbeats report its effect.
	maxRound  = 128
	roundRest = 3 * time.Second
	// pollInterval is how often all chunks are searched without an event; lookShare bounds the share
	// of the time that this takes.
	pollInterval = time.Minute
	lookShare    = 50
	// evenPause is how long balancing pauses after a search that found nothing to move, unless servers
	// or attributes change.
	evenPause = 10 * time.Minute
	// roomChunks is how many chunks must fit on a server before a replica moves there for its tier or
	// failure domain.
	roomChunks = 2
)

// moves is what the engine remembers of replicas that should be elsewhere. It only saves searches,
// so all of it may be lost. Guarded by Engine.mu.
type moves struct {
	trims    map[fsm.ChunkKey]bool   // chunks that may have too many replicas now
	victims  map[fsm.ChunkKey]uint32 // the servers that replicas are being moved away from, for balance
	checking map[fsm.ChunkKey]bool   // chunks whose surplus replica waits for its check (surplus.go)

	again    bool          // another search is to follow
	looking  bool          // a search of all chunks is under way
	lookAt   fsm.ChunkKey  // the chunk at which it continues
	spent    time.Duration // time spent on it so far
	nextLook time.Time

	evening bool            // some server is too far off its share
	round   *balance.Ledger // the balance with the moves that are planned in this round, nil between rounds
	planned int             // moves of the round
	sure    bool            // this round skips no chunk at random, since the one before found nothing
	rest    time.Time       // no round begins before
}

func newMoves() moves {
	return moves{trims: map[fsm.ChunkKey]bool{}, victims: map[fsm.ChunkKey]uint32{}, checking: map[fsm.ChunkKey]bool{}}
}

// mover is one pass over replicas that should be elsewhere, because their server is released, or
// for a better tier, failure domain or balance; and over replicas that a chunk has too many of.
type mover struct {
	*planner
	ledger *balance.Ledger
	spares changes
	leave  map[fsm.ChunkKey]uint32
	empty  []uint32 // released servers that no chunk needs any more

	starved map[fsm.ChunkKey][]uint32 // the full servers that refuse writes to each chunk (starved.go)
}

// Rescan makes the engine search all chunks, since servers or attributes have changed.
func (e *Engine) Rescan() {
	e.mu.Lock()
	e.nextLook, e.rest, e.again = time.Time{}, time.Time{}, e.looking
	e.mu.Unlock()
	e.Kick()
}

// Searching tells whether a search of all chunks is under way or due, as after a change of
// attributes: some may have too many replicas.
func (e *Engine) Searching() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.looking || e.nextLook.IsZero() || len(e.checking) > 0
}

// move begins moves, and drops superfluous replicas.
func (e *Engine) move(ctx context.Context) error {
	m := &mover{planner: e.newPlanner(), leave: map[fsm.ChunkKey]uint32{}}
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

// survey decides about moves. Called with mu held.
func (m *mover) survey(v *fsm.View) {
	m.ledger, m.starved = balance.NewLedger(m.fleet), m.findStarved()
	m.resumeChecked()
	for k := range m.trims {
		if m.chunk(k) {
			delete(m.trims, k)
		}
	}
	for k := range m.starved {
		m.chunk(k)
	}
	m.evacuate(v)
	m.openRound()
	m.lookThrough(v)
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

// openRound begins a round of balancing if servers are off their shares and the round before has
// had its effect.
func (m *mover) openRound() {
	if m.round != nil || time.Now().Before(m.rest) || m.stopped || !m.set.Rebalance || m.rebuilding()+m.moving()+len(m.checking) > 0 {
		return
	}
	part := balance.Begin
	if m.evening {
		part = balance.End
	}
	uneven := m.ledger.Uneven(part)
	if uneven && !m.evening {
		m.log.Info("rebalancing started")
	}
	if m.evening = uneven; uneven {
		m.round, m.planned = balance.NewLedger(m.fleet), 0
		m.nextLook = time.Time{}
	}
}

// closeRound ends the planning of a round. The next one begins when its moves are done and
// heartbeats have reported the effect.
func (m *mover) closeRound() {
	if m.round == nil {
		return
	}
	m.round, m.rest = nil, time.Now().Add(roundRest)
	if m.planned > 0 {
		m.sure = false
		return
	}
	if m.sure {
		m.evening, m.rest = false, time.Now().Add(evenPause)
	}
	m.sure = !m.sure
}

func (e *Engine) rebuilding() int { return len(e.active) - e.moving() }

func (e *Engine) moving() (n int) {
	for _, a := range e.active {
		if a.move {
			n++
		}
	}
	return n
}

// lookThrough searches the next part of all chunks.
func (m *mover) lookThrough(v *fsm.View) {
	now := time.Now()
	if !m.looking {
		if now.Before(m.nextLook) {
			return
		}
		m.looking, m.lookAt, m.spent = true, fsm.ChunkKey{}, 0
	}
	seen, done := 0, true
	v.AllChunks(m.lookAt, func(k fsm.ChunkKey, _ *fsm.Chunk) bool {
		if seen++; seen > scanLimit || m.saturated() {
			m.lookAt, done = k, false
			return false
		}
		m.chunk(k)
		return true
	})
	m.spent += time.Since(now)
	if done {
		m.looking, m.nextLook = false, now.Add(max(pollInterval, lookShare*m.spent))
		if m.again {
			m.again, m.nextLook = false, time.Time{}
			m.Kick()
		}
		m.closeRound()
	}
}

// chunk decides about one chunk, and tells whether that was possible now. Called with mu held.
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
	var from uint32
	to, ok := m.fleet.Better(c.Insync, want, m.candidates, roomChunks*f.Policy.ChunkSize)
	// The replicas of a packed chunk take almost no space, and a move would abort a conversion.
	packed := func() bool { return len(m.view.Packs().Of(k)) > 0 || m.leader.Converting(k) }
	if !ok && m.round != nil && m.planned < maxRound && m.drawn() && !packed() {
		if from, to, ok = m.balance(c, f, want); ok {
			m.planned++
		}
	}
	if !ok || !m.usable(to, k, maxPerTarget) {
		return
	}
	base := false
	for _, former := range c.Former {
		if former.Server == to {
			if former.Corrupt {
				return
			}
			base = true
		}
	}
	if from != 0 {
		m.victims[k] = from
	}
	m.begin(k, c, f, []target{{to, base}}, true)
	m.active[k].gentle = true
}

// drawn chooses chunks at random that the round may move. It chooses about twice as many as have to
// move, so that they come from everywhere.
func (m *mover) drawn() bool { return m.sure || m.random.Float64() < 2*m.round.Wanted() }

// spare commits that superfluous replicas are no members any more, and has them removed, since the
// other replicas have their data.
func (m *mover) spare(ctx context.Context) error {
	if m.spares.count == 0 {
		return nil
	}
	m.mu.Lock()
	for k := range m.leave {
		m.trims[k] = true // it may have to stay after all, or there may be one more
	}
	m.mu.Unlock()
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
	for _, k := range keys {
		e.trims[k] = true
	}
	e.mu.Unlock()
	e.Kick()
}

// balance chooses a move that evens out the space. Shards and emptied replicas lower a server's
// average, and moves that are larger than planned would overshoot for ever. So with packs a replica
// counts as full.
func (m *mover) balance(c *fsm.Chunk, f *fsm.File, want placement.Want) (from, to uint32, found bool) {
	if m.view.Packs().Usage(0).Packs == 0 {
		return m.round.Move(c.Insync, want, m.candidates)
	}
	return m.round.MoveOf(max(m.round.Typical(), float64(f.Node.ChunkSize)), c.Insync, want, m.candidates)
}
