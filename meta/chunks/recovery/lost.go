package recovery

import (
	"context"
	"maps"
	"math"
	"slices"
	"time"

	"pstorage/meta/chunks/placement"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
)

// replaceLost recreates chunks as lost if none of their replicas is left. An administrator has then
// dropped, by force, all servers that had them in sync, and was told what that means. Otherwise
// every client that uses such a chunk would wait for ever.
func (e *Engine) replaceLost(ctx context.Context) error {
	if err := e.tendAsides(ctx); err != nil {
		return err
	}
	if time.Now().Before(e.nextLost) {
		return nil
	}
	p := e.newPlanner()
	if err := p.look(p.findLost); err != nil {
		return err
	}
	if !slices.ContainsFunc(slices.Collect(maps.Values(p.active)), func(a *attempt) bool { return a.recreate }) {
		e.nextLost = time.Now().Add(offlineInterval)
	}
	p.start(ctx)
	return nil
}

// findLost searches the chunks that still have members on servers which were dropped by force.
func (p *planner) findLost(v *fsm.View) {
	p.candidates = append(p.candidates, p.fleet.Reserve()...) // clients wait, whichever servers are held down
	for _, server := range droppedServers(v) {
		v.Replicas(server, func(b *fsm.Block) bool {
			return b.Each(func(index uint32) bool {
				p.lost(fsm.ChunkKey{File: b.File, Index: index})
				return len(p.attempts) < maxBatch
			})
		})
	}
}

// lost salvages or recreates a chunk if no server that had it in sync can come back.
func (p *planner) lost(k fsm.ChunkKey) {
	var c fsm.Chunk
	if p.active[k] != nil || p.clearing[k] || p.pauses.on(k, 0) || !p.view.Chunk(k, &c) {
		return
	}
	for _, s := range c.Insync {
		if rec := p.view.Server(s); rec == nil || !rec.Dropped {
			return
		}
	}
	f := p.file(k.File)
	if f == nil {
		return
	}
	if from, found := fsm.OutdatedOf(p.view).Best(&c); found {
		p.salvage(k, &c, f, from)
		return
	}
	if targets := p.anywhere(k, &c, f); len(targets) > 0 {
		p.begin(k, &c, f, targets, false)
		a := p.active[k]
		a.recreate, a.path = true, f.Path
		a.within = f.BlocksIn(k.Index)
	}
}

// anywhere chooses servers for a chunk that is recreated. It prefers servers that have nothing of
// the chunk. If there is none, it takes one with an old replica: the server sets that aside, and
// keeps it as it is if the attempt fails. The number of rebuilds onto a server does not matter
// here, since nothing is copied.
func (p *planner) anywhere(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File) (targets []target) {
	want := placement.WantOf(f.Policy, p.set.StrictFailureDomain)
	for _, s := range placement.Pick(p.newcomers(k, c, math.MaxInt), int(f.Policy.Norm), want, nil, p.random) {
		targets = append(targets, target{server: s})
	}
	for _, former := range c.Former {
		if len(targets) == 0 && p.usable(former.Server, k, math.MaxInt) {
			targets = append(targets, target{server: former.Server, base: true})
		}
	}
	return targets
}

// recreateLost carries out a batch of attempts on chunks that have lost all members.
func (e *Engine) recreateLost(ctx context.Context, batch []*attempt) {
	var salvages, rest []*attempt
	for _, a := range batch {
		switch {
		case a.restore != nil:
			e.work.Go(func() { e.restoreOne(ctx, a); e.Kick() })
		case a.salvage:
			salvages = append(salvages, a)
		default:
			rest = append(rest, a)
		}
	}
	if len(salvages) > 0 {
		e.work.Go(func() { e.salvageAll(ctx, salvages); e.Kick() })
	}
	if len(rest) > 0 {
		e.recreate(ctx, rest)
	}
}

func (e *Engine) recreate(ctx context.Context, batch []*attempt) {
	preparations := e.prepare(ctx, batch)
	good, err := e.replace(ctx, batch)
	for _, p := range preparations {
		p.Release()
	}
	if err == nil { // on an error the replicas may be members: the servers learn that when they attach to the next leader
		e.putBack(batch)
	}
	e.finish(batch, good)
	e.Kick()
}

// replace commits the new replicas in place of the old ones, and returns how many each chunk has
// got. On an error the outcome is unknown.
func (e *Engine) replace(ctx context.Context, batch []*attempt) (good map[*attempt]int, err error) {
	var all changes
	good = map[*attempt]int{}
	byKey := map[fsm.ChunkKey]*attempt{}
	for _, a := range batch {
		if len(a.targets) == 0 {
			continue
		}
		ch := &fsmpb.Change{Version: a.version, LostBlocks: a.within}
		for _, t := range a.targets {
			ch.Recreated = append(ch.Recreated, t.server)
		}
		all.add(a.key, ch).Epoch = a.epoch
		byKey[a.key] = a
	}
	if all.count == 0 {
		return good, nil
	}
	outcomes, err := e.leader.Alter(ctx, all.order)
	if err != nil {
		e.log.Warn("recovery", "step", "replace lost chunks", "error", err)
		return good, err
	}
	for _, o := range outcomes {
		a := byKey[o.Key]
		if o.Err != nil {
			a.interrupted.Store(true)
			continue
		}
		a.joined, a.version = true, o.Chunk.Version
		good[a] = len(a.targets)
		e.log.Error("all replicas of a chunk are lost; reads fail until the data is overwritten", "volume", a.path, "file", a.key.File,
			"chunk", a.key.Index, "dropped", o.Before.Insync, "servers", o.Chunk.Insync)
	}
	e.sessions.Publish(outcomes)
	return good, nil
}
