package recovery

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/rules"
)

const (
	// unsoundPerPass is the most unverified replicas of one server that one pass looks at.
	unsoundPerPass = 8192
	// clearStreams is how many replicas one server clears at a time; clearStall, how long one of them
	// may make no progress.
	clearStreams = 4
	clearStall   = 30 * time.Second
)

// decisions are the results of one pass over the replicas that are not sound.
type decisions struct {
	drops    changes
	sources  []newSource
	catchUps []*catchUp
	noted    map[fsm.ChunkKey]uint64 // a copy of Engine.waits
}

// resolve decides about every replica that is not sound (R6).
func (e *Engine) resolve(ctx context.Context) error {
	d, err := e.judge()
	if err != nil {
		return err
	}
	for _, s := range e.unheard { // writes may be waiting for the drop
		e.work.Go(func() {
			if s.Probe(ctx) {
				e.Kick()
			}
		})
	}
	for batch := range slices.Chunk(d.catchUps, maxEntry) {
		e.work.Go(func() { e.catchUpAll(ctx, batch) })
	}
	e.clear(ctx, d.sources)
	if d.drops.count == 0 {
		return nil
	}
	outcomes, err := e.leader.Alter(ctx, d.drops.order)
	if err != nil {
		return err
	}
	e.metrics.unverifiedDropped.Add(float64(succeeded(outcomes)))
	e.sessions.Publish(outcomes)
	e.Changed(outcomes, false)
	return nil
}

// judge decides about every unverified replica. Like planning, it searches without the lock, so
// only Run may call it.
func (e *Engine) judge() (*decisions, error) {
	e.mu.Lock()
	clearing, outdated := maps.Clone(e.clearing), maps.Clone(e.waits)
	e.mu.Unlock()
	d := &decisions{noted: maps.Clone(outdated)}
	seen := map[fsm.ChunkKey]bool{}
	e.unheard = map[uint32]*sessions.Session{}
	up := e.sessions.Up()
	// Collected before the view begins: otherwise judge could clear the health record of a replica
	// whose chunk the view does not have yet.
	unsound := make([][]fsm.ChunkKey, len(up))
	awaited, wait := e.awaited.list(), e.newAbsenceWait()
	e.unproven.expire()
	for i, s := range up {
		if unsound[i] = s.Unsound(unsoundPerPass); len(unsound[i]) == unsoundPerPass {
			sound := func(k fsm.ChunkKey) bool { return s.Health(k) == sessions.Sound }
			unsound[i] = append(slices.DeleteFunc(slices.Clone(awaited), sound), unsound[i]...)
		}
	}
	err := e.leader.View(func(v *fsm.View) error {
		maps.DeleteFunc(outdated, func(k fsm.ChunkKey, version uint64) bool {
			var c fsm.Chunk
			return v.Chunk(k, &c) && c.Version == version
		})
		for i, s := range up {
			for _, k := range unsound[i] {
				if !seen[k] && !clearing[k] && d.drops.count < maxEntry {
					seen[k] = true
					e.resolveOne(v, k, wait, d)
				}
				e.clearNonMember(v, s, k)
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	maps.DeleteFunc(e.waits, func(k fsm.ChunkKey, version uint64) bool { return outdated[k] == version })
	for _, a := range d.sources {
		e.clearing[a.key] = true
	}
	for _, u := range d.catchUps {
		e.clearing[u.key] = true
	}
	return d, nil
}

func succeeded(outcomes []fsm.Outcome) (n int) {
	for _, o := range outcomes {
		if o.Err == nil {
			n++
		}
	}
	return n
}

// clearNonMember removes the health record of a replica that is no member's.
func (e *Engine) clearNonMember(v *fsm.View, s *sessions.Session, k fsm.ChunkKey) {
	var c fsm.Chunk
	if !v.Chunk(k, &c) || !c.Member(s.ID) {
		s.Clear(k)
	}
}

// conditions returns the states of a chunk's replicas in sync, and the sessions of those that are
// up.
func (e *Engine) conditions(v *fsm.View, k fsm.ChunkKey, c *fsm.Chunk) (all []condition, up map[uint32]*sessions.Session) {
	up = map[uint32]*sessions.Session{}
	for _, server := range c.Insync {
		known := v.Server(server)
		cond := condition{server: server, gone: known == nil || known.Dropped}
		if s := e.sessions.Get(server); s != nil {
			cond.up, cond.level, cond.crash, cond.torn = true, s.Health(k), s.Crash(k), s.TornJournal.Has(k)
			up[server] = s
		}
		all = append(all, cond)
	}
	return all, up
}

func (e *Engine) resolveOne(v *fsm.View, k fsm.ChunkKey, wait absenceWait, d *decisions) {
	var c fsm.Chunk
	if !v.Chunk(k, &c) {
		return
	}
	all, up := e.conditions(v, k, &c)
	which := int(k.Index)
	if !slices.ContainsFunc(all, func(c condition) bool { return c.up && c.level < sessions.Outdated }) {
		which = rand.Int() // a last resort may have no space, and is then asked again
	}
	r := resolveChunk(all, which, e.leader.LeftOut())
	if len(r.drop) > 0 && !e.leader.LeftOut().Has(rules.R6confirm) && !survives(all, up) {
		for _, c := range all {
			if c.up && c.verified() {
				e.unheard[c.server] = up[c.server]
			}
		}
		return
	}
	if r.corrupt && (e.isRepairing(k, &c, r.drop, up) || !e.survivors.haveIntact(k, &c)) {
		return
	}
	drops, noted := &d.drops, d.noted[k] == c.Version
	if len(r.drop) > 0 {
		e.dropOrCatchUp(v, k, &c, all, up, r, d)
	}
	switch {
	case r.source == 0:
	case r.isTrial() && (!wait.over(v, k.File, r.absent, r.lost && !noted, up) || e.unproven.postpones(k, up)):
	case r.isTrial() && e.leader.LeftOut().Has(rules.R6trial):
		drops.add(k, &fsmpb.Change{Version: c.Version, Drop: r.absent})
	case len(c.Syncing) > 0: // the source may have lost writes since a target has pulled them (R7source)
		drops.add(k, &fsmpb.Change{Version: c.Version, Drop: slices.Clone(c.Syncing)})
	default:
		a := newSource{resolution: r, key: k, version: c.Version, present: len(up), noted: noted}
		a.staying = slices.DeleteFunc(e.followers(v, k.File, all, 1), func(server uint32) bool { return server == r.source })
		a.lost = a.lost && !a.isTrial() // a trial loses nothing
		a.outdated = slices.ContainsFunc(all, func(c condition) bool { return c.server == r.source && c.freshness() == outdated })
		for _, server := range append([]uint32{r.source}, r.helpers...) {
			a.judged = append(a.judged, up[server])
		}
		for _, server := range r.behind {
			a.behindAt = append(a.behindAt, up[server].Address)
		}
		d.sources = append(d.sources, a)
	}
}

// dropOrCatchUp carries out a decision to drop members. Those that the chunk needs catch up
// instead, once the others have left.
func (e *Engine) dropOrCatchUp(v *fsm.View, k fsm.ChunkKey, c *fsm.Chunk, all []condition, up map[uint32]*sessions.Session, r resolution, d *decisions) {
	sound := serversOf(all, condition.sound)
	followers := e.followers(v, k.File, all, len(sound))
	if leaving := without(r.drop, followers); len(leaving) > 0 {
		d.drops.add(k, &fsmpb.Change{Version: c.Version, Drop: leaving, Corrupt: r.corrupt})
	} else if len(sound) > 0 {
		u := newCatchUp(v, k, c, sound, followers, up)
		u.lossNoted = d.noted[k] == c.Version
		d.catchUps = append(d.catchUps, u)
	}
}

func without(servers, others []uint32) []uint32 {
	return slices.DeleteFunc(slices.Clone(servers), func(server uint32) bool { return slices.Contains(others, server) })
}

// survives reports whether a verified member has been heard since the unverified ones attached. The
// same failure may have ended its server, whose session lasts a few seconds longer (R6confirm).
func survives(all []condition, up map[uint32]*sessions.Session) bool {
	return slices.ContainsFunc(all, func(member condition) bool {
		return member.up && member.verified() && !slices.ContainsFunc(all, func(c condition) bool {
			return c.crash.Cause != sessions.Sound && !up[member.server].HeardSince(up[c.server])
		})
	})
}
