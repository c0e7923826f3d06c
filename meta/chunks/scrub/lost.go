package scrub

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/packpb"
	"pstorage/meta/rules"
)

// losePause is the time between a failed repair of the only replica and giving up its bad blocks.
// A disk that cannot be read for a moment gets that time to recover.
const losePause = time.Minute

// tableSectorBlocks is how many blocks have their entries in one sector of a block table.
const tableSectorBlocks = 128

// repairJob is a bad replica that is to be repaired.
type repairJob struct {
	key     fsm.ChunkKey
	server  uint32
	version uint64
	others  []string // addresses of members in sync, whose replicas are bad too
	beside  []uint32 // the numbers of their servers
	former  []string // addresses of other servers that may have a replica
	away    []uint32 // servers that may have a replica, and are down
	last    bool     // every other replica that is in sync, or becomes so, is bad
	sole    bool     // the others are to leave, so that it is the only one in sync
	lose    bool     // blocks that no server has are to be given up
	left    uint64   // bad blocks that the previous repair has left
}

// failure is the result of a repair that has failed.
type failure struct {
	at      time.Time
	first   time.Time // of the failures in a row
	version uint64
	left    uint64 // bad blocks; 0: not known
	counted uint64 // of these, those that the file's record has as given up
	away    int
}

// hadTurn reports whether the replica has tried a repair. One that cannot run, as on a disk that
// fails writes, may still have the blocks, and gets repairPause to recover.
func (f failure) hadTurn() bool {
	return f.left > 0 || !f.at.IsZero() && f.at.Sub(f.first) >= repairPause
}

// failures has the last failure of each replica, by chunk and server. One replica may be repairable
// although another is not.
type failures map[fsm.ChunkKey]map[uint32]failure

func (all failures) set(m *repairJob, f failure) {
	if all[m.key] == nil {
		all[m.key] = map[uint32]failure{}
	}
	all[m.key][m.server] = f
}

func (all failures) expire() {
	maps.DeleteFunc(all, func(_ fsm.ChunkKey, of map[uint32]failure) bool {
		maps.DeleteFunc(of, func(_ uint32, f failure) bool { return time.Since(f.at) > 2*repairPause })
		return len(of) == 0
	})
}

// isDropped tells whether an administrator has dropped a server, so that it does not come back.
func isDropped(v *fsm.View, id uint32) bool {
	s := v.Server(id)
	return s == nil || s.Dropped
}

// formers finds other servers that may have a replica, in whatever state.
func (e *Engine) formers(v *fsm.View, c *fsm.Chunk, m *repairJob) {
	for _, f := range c.Former {
		switch s := e.sessions.Get(f.Server); {
		case s != nil:
			m.former = append(m.former, s.Address)
		case !isDropped(v, f.Server):
			m.away = append(m.away, f.Server)
		}
	}
	for _, s := range e.sessions.Up() {
		if s.HasLeftover(m.key) && !slices.Contains(m.former, s.Address) {
			m.former = append(m.former, s.Address)
		}
	}
	for _, s := range v.Servers() { // while a chunk was whole, the record may have forgotten former members; a server without an incarnation was never started
		if !s.Dropped && s.Incarnation != 0 && e.sessions.Get(s.Id) == nil && !slices.Contains(m.away, s.Id) {
			m.away = append(m.away, s.Id)
		}
	}
}

// isDue tells whether a replica may be repaired now, and decides whether blocks that no server has
// are given up. That is allowed only in the only replica in sync, since there is no other that it
// could differ from then. Called with mu held.
func (e *Engine) isDue(m *repairJob) bool {
	f, failed := e.failed[m.key][m.server]
	if !failed {
		return true
	}
	since := time.Since(f.at)
	m.left = f.left
	switch {
	case len(m.away) < f.away:
		return true // a server has come back, and may have the blocks
	case f.left == 0: // the repair could not run, as on a disk that fails writes; the chunk may be offline
		return since >= losePause
	case !m.last || since < losePause:
		return since >= repairPause
	case f.version != m.version:
		return true // the members have changed since
	case slices.ContainsFunc(m.beside, func(id uint32) bool { return !e.failed[m.key][id].hadTurn() }):
		return since >= repairPause // another member has not had its turn
	}
	m.lose = len(m.away)+f.away == 0 || e.leader.LeftOut().Has(rules.R10lost) // no server was away at the last repair, nor is one now: all were asked
	m.sole = m.lose && len(m.others) > 0
	return m.lose || since >= repairPause
}

// makeSole drops the other members in sync, in which the same blocks are bad. They are asked for
// their blocks once more, as former members.
func (e *Engine) makeSole(ctx context.Context, m *repairJob) {
	outcomes, err := e.leader.Alter(ctx, []*fsmpb.FileChanges{{File: m.key.File,
		Changes: []*fsmpb.Change{{Index: m.key.Index, Version: m.version, Drop: m.beside}}}})
	if err != nil || len(outcomes) != 1 || outcomes[0].Err != nil {
		return
	}
	e.log.Warn("every replica has corrupt blocks; using one as the source", "file", m.key.File, "chunk", m.key.Index, "dropped", m.beside)
	e.sessions.Publish(outcomes)
	e.mu.Lock()
	defer e.mu.Unlock()
	f := e.failed[m.key][m.server]
	f.version = outcomes[0].Chunk.Version
	e.failed.set(m, f)
}

// keepPacks strands the packs of a chunk that may be about to lose a file or a part of its block
// table (ShardKeep). The lost blocks then also hide blocks that were not written since packing, and
// the next packing would delete those.
func (e *Engine) keepPacks(ctx context.Context, m *repairJob) error {
	if m.left < tableSectorBlocks || e.leader.LeftOut().Has(rules.ShardKeep) {
		return nil
	}
	var packs []*packpb.Pack
	err := e.leader.View(func(v *fsm.View) error { packs = v.Packs().Of(m.key); return nil })
	for _, p := range packs {
		if err == nil && !p.Stranded() {
			strand := &packpb.Change{Change: &packpb.Change_Strand{Strand: p.Identity.Id}}
			_, err = e.leader.Propose(ctx, &fsmpb.Command{Command: &fsmpb.Command_Pack{Pack: strand}})
		}
	}
	return err
}

// giveUp commits how many blocks are given up, before they are. It returns false if the chunk has
// changed.
func (e *Engine) giveUp(ctx context.Context, m *repairJob) bool {
	e.mu.Lock()
	more := m.left - min(m.left, e.failed[m.key][m.server].counted)
	e.mu.Unlock()
	path := ""
	_ = e.leader.View(func(v *fsm.View) error {
		if f, err := v.File(m.key.File); err == nil {
			path = f.Path
		}
		return nil
	})
	e.log.Error("blocks lost: no valid replica is left", "volume", path, "file", m.key.File, "chunk", m.key.Index, "blocks", m.left)
	if more == 0 {
		return true
	}
	outcomes, err := e.leader.Alter(ctx, []*fsmpb.FileChanges{{File: m.key.File,
		Changes: []*fsmpb.Change{{Index: m.key.Index, Version: m.version, LostBlocks: more}}}})
	if err != nil || len(outcomes) != 1 || outcomes[0].Err != nil {
		return false
	}
	e.metrics.lost.Add(float64(more))
	e.mu.Lock()
	defer e.mu.Unlock()
	f := e.failed[m.key][m.server]
	f.counted += more
	e.failed.set(m, f)
	return true
}

// hasFailed records a repair that has failed.
func (e *Engine) hasFailed(m *repairJob, left uint64) {
	if m.lose && left == 0 { // it could not begin
		left = m.left
	}
	if len(m.away) > 0 && m.last {
		e.log.Error("cannot repair corrupt blocks until the other chunk servers return or are removed with rm-cs -f",
			"file", m.key.File, "chunk", m.key.Index, "blocks", left, "servers", m.away)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	last, now := e.failed[m.key][m.server], time.Now()
	e.failed.set(m, failure{at: now, first: cmp.Or(last.first, now), version: m.version, left: left, counted: min(last.counted, left), away: len(m.away)})
}

// Awaiting returns how many chunks have bad blocks of which a server that is down may have good
// copies.
func (e *Engine) Awaiting() (n uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, of := range e.failed {
		last := slices.MaxFunc(slices.Collect(maps.Values(of)), func(a, b failure) int { return a.at.Compare(b.at) })
		if last.away > 0 && last.left > 0 {
			n++
		}
	}
	return n
}
