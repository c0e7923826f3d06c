package recovery

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/fsm/fsmpb"
	"pstorage/meta/metapb"
	"pstorage/meta/rules"
)

const (
	// maxActive is the most chunks that are rebuilt at a time, maxPerTarget those onto one server.
	// Both may be twice as many if all further ones are urgent. maxBatch is the most chunks of one
	// batch.
	maxActive    = 512
	maxPerTarget = 128
	maxBatch     = 128
)

// planner is one pass over the chunks that need attention.
type planner struct {
	*Engine
	workload // a copy with the planned attempts, which hides that of the engine

	view       *fsm.View
	set        config.Settings
	fleet      balance.Fleet
	candidates []placement.Candidate
	random     *rand.Rand
	files      map[uint64]*fsm.File
	hurried    map[fsm.ChunkKey]bool // decided first, because clients wait for them

	attempts []*attempt
	orphans  changes
	purge    map[uint32][]fsm.ChunkKey
}

// plan begins rebuilds. Chunks with the fewest replicas come first (R7).
func (e *Engine) plan(ctx context.Context) error {
	p := e.newPlanner()
	if err := p.look(p.scan); err != nil {
		return err
	}
	p.start(ctx)
	for server, keys := range p.purge {
		e.work.Go(func() { e.removeStale(ctx, server, keys) })
	}
	if p.orphans.count == 0 {
		return nil
	}
	outcomes, err := e.leader.Alter(ctx, p.orphans.order)
	if err != nil {
		return err
	}
	e.sessions.Publish(outcomes)
	e.Kick()
	return nil
}

func (e *Engine) newPlanner() *planner {
	return &planner{Engine: e, set: e.leader.Settings(), files: map[uint64]*fsm.File{}, purge: map[uint32][]fsm.ChunkKey{},
		random: rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))}
}

// look runs scan in a view, without a lock.
func (p *planner) look(scan func(*fsm.View)) error {
	p.workload = p.copyWorkload()
	return p.leader.View(func(v *fsm.View) error {
		p.view, p.fleet = v, p.sessions.Fleet(v, p.set)
		p.candidates = p.fleet.Candidates()
		scan(v)
		return nil
	})
}

// scan decides about one chunk after the other. When maxActive chunks are being rebuilt, it begins
// only urgent ones. Chunks with the fewest replicas come first, but files need different numbers of
// them, so it searches some chunks further.
func (p *planner) scan(v *fsm.View) {
	p.scanAwaited()
	p.scanKept()
	seen, left := 0, false
	next, count := fsm.ChunkKey{}, 0
	v.Watch(p.count, p.place, func(insync int, k fsm.ChunkKey) bool {
		seen++
		over := seen > scanLimit || len(p.active) >= 2*maxActive || left && insync > count
		if (over || !p.hurried[k] && !p.chunk(k)) && !left {
			next, count, left = k, insync, true
			seen = max(seen, scanLimit-maxActive)
		}
		return !over
	})
	p.place, p.count = next, count
}

// chunk decides about one chunk. It returns false if the chunk has to wait, since enough are being
// rebuilt.
func (p *planner) chunk(k fsm.ChunkKey) bool {
	var c fsm.Chunk
	return !p.view.Chunk(k, &c) || p.decide(k, &c)
}

// decide is chunk for a given record.
func (p *planner) decide(k fsm.ChunkKey, c *fsm.Chunk) bool {
	clearing, inBatch := p.clearing[k]
	if p.active[k] != nil || clearing || inBatch && !p.hurried[k] {
		return true
	}
	if len(c.Syncing) > 0 { // of an attempt that has ended
		p.orphans.add(k, &fsmpb.Change{Version: c.Version, Drop: slices.Clone(c.Syncing)})
		return true
	}
	f := p.file(k.File)
	if f != nil && len(p.active) >= maxActive && !urgent(c, f) {
		return false
	}
	if p.may(k, c, f) {
		p.fill(k, c, f)
	}
	return true
}

// urgent tells whether a chunk has too few replicas in sync to be written.
func urgent(c *fsm.Chunk, f *fsm.File) bool { return len(c.Insync) < int(f.Policy.Min) }

// may tells whether the chunk's members may be changed now.
func (p *planner) may(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File) bool {
	if f == nil || !p.reconciled(k, f) && !p.leader.LeftOut().Has(rules.R7lease) || p.pauses.on(k, 0) {
		return false
	}
	for _, s := range c.Insync {
		if !p.sessions.Sound(s, k) {
			return false // some replica in sync could not be bumped (R7bump)
		}
	}
	return true
}

// reconciled tells whether the chunk's replicas are fenced and equal (R5). Other chunks of the file
// may still wait for a server, for however long.
func (p *planner) reconciled(k fsm.ChunkKey, f *fsm.File) bool {
	return f.Reconciled() || p.leader.ReconciledChunk(k, f.Node.Epoch)
}

// fill begins a rebuild if too few replicas count.
func (p *planner) fill(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File) {
	need := wanted(len(p.fleet.Staying(c.Insync)), f.Policy)
	if need <= 0 || p.sessions.Paths.Pending(f.Node.Holder.GetId()) {
		return
	}
	var targets []target
	all := p.candidates
	for _, p.candidates = range p.tiers(k, urgent(c, f)) {
		if targets = p.choose(k, c, f, need); len(targets) > 0 {
			break
		}
	}
	p.candidates = all
	overwrites := slices.ContainsFunc(targets, func(t target) bool { return t.base })
	if overwrites && !urgent(c, f) && !p.leader.Compared(p.view, k) {
		return
	}
	if len(targets) > 0 {
		p.begin(k, c, f, targets, len(c.Insync) >= int(f.Policy.Norm))
	}
}

// tiers returns the sets of candidates to choose from in turn. Servers that the holder cannot
// reach come last, and for a chunk that can be written, only once they are no longer awaited.
// Writes wait for an urgent chunk, so it first tries the servers on which it has not just failed,
// and also those that are held down.
func (p *planner) tiers(k fsm.ChunkKey, urgent bool) (tiers [][]placement.Candidate) {
	broken := p.brokenPaths(k.File)
	reachable, unreachable := broken.Split(p.candidates)
	if !urgent {
		unreachable = slices.DeleteFunc(unreachable, func(c placement.Candidate) bool { return p.unreachableLately(k.File, c.Server) })
		return extend([][]placement.Candidate{reachable}, unreachable)
	}
	tried := func(c placement.Candidate) bool { return !p.pauses.lastTried(k, c.Server, asTarget).IsZero() }
	if slices.ContainsFunc(reachable, tried) {
		tiers = append(tiers, slices.DeleteFunc(slices.Clone(reachable), tried))
	}
	reserve, unreachableReserve := broken.Split(p.fleet.Reserve())
	return extend(extend(append(tiers, reachable), reserve), slices.Concat(unreachable, unreachableReserve))
}

// extend adds a tier that has more candidates than the last one, if there are any.
func extend(tiers [][]placement.Candidate, more []placement.Candidate) [][]placement.Candidate {
	if len(more) == 0 {
		return tiers
	}
	return append(tiers, slices.Concat(tiers[len(tiers)-1], more))
}

// brokenPaths returns the servers that the holder of a file cannot reach.
func (p *planner) brokenPaths(file uint64) sessions.BrokenPaths {
	return p.sessions.Paths.Broken(p.file(file).Node.Holder.GetId())
}

// unreachableLately reports whether the holder of a file cannot reach a server, but for no longer
// than a server may be down.
func (p *planner) unreachableLately(file uint64, server uint32) bool {
	return time.Since(p.brokenPaths(file)[server]) < p.set.OfflineAfter
}

func (p *planner) file(id uint64) *fsm.File {
	f, ok := p.files[id]
	if !ok {
		f, _ = p.view.File(id)
		p.files[id] = f
	}
	return f
}

// wanted returns how many replicas to add now. A chunk that cannot be written first gets just as
// many as make it writable, and the rest later.
func wanted(have int, p fsm.Policy) int {
	if have < int(p.Min) {
		return int(p.Min) - have
	}
	return int(p.Norm) - have
}

// choose finds targets for the missing replicas. Servers with a stale replica to start from come
// first, and may use their headroom, since they only catch up on clients' writes. New servers get
// the rest, unless a server with a stale replica has been down for less than the grace period; a
// chunk that cannot be written does not wait for that one. While recovery is stopped, replicas on
// servers that are down are replaced only up to the minimum, but other missing ones all are.
func (p *planner) choose(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File, need int) (targets []target) {
	want, limit := placement.WantOf(f.Policy, p.set.StrictFailureDomain), maxPerTarget
	switch {
	case p.hurried[k]:
		limit *= 3
	case urgent(c, f):
		limit *= 2
	}
	taken := p.fleet.Places(p.fleet.Staying(c.Insync))
	var corrupt, full []uint32
	away := 0
	for _, former := range c.Former {
		place := p.fleet.Place(former.Server)
		switch {
		case len(targets) >= need || p.fleet.Leaving(former.Server) || !p.fits(place, want, taken):
		case former.Corrupt:
			corrupt = append(corrupt, former.Server)
		case p.usable(former.Server, k, limit):
			switch p.survivors.beforeRebuild(k, c, former.Server) {
			case checkPassed:
				targets = append(targets, target{former.Server, true})
				taken = append(taken, place)
			case checkPending:
				away++
			}
		case p.awaits(c, former.Server), p.unreachableLately(k.File, former.Server),
			p.usable(former.Server, k, math.MaxInt): // busy with other resyncs
			away++
		case p.isOnlyFull(former.Server, k, limit):
			full = append(full, former.Server)
		}
	}
	switch {
	case p.stopped:
		need = min(need, max(int(f.Policy.Norm)-p.absent(c), int(f.Policy.Min))-len(c.Insync))
	case len(c.Insync) >= int(f.Policy.Min):
		need -= away
	}
	if need -= len(targets); need <= 0 {
		return targets
	}
	fresh, busy := p.pickNewcomers(c, f, p.newcomers(k, c, limit), len(c.Insync)+len(targets), need, taken)
	for _, s := range fresh {
		targets = append(targets, target{s, false})
		taken = append(taken, p.fleet.Place(s))
	}
	if need -= len(fresh); need == 0 || busy {
		return targets
	}
	// No other server has space. A resync of overwritten blocks needs none.
	for _, s := range full {
		if place := p.fleet.Place(s); need > 0 && p.fits(place, want, taken) && p.survivors.beforeRebuild(k, c, s) == checkPassed {
			targets, taken = append(targets, target{s, true}), append(taken, place)
			need--
		}
	}
	// Corrupt replicas are removed to be replaced.
	if need > 0 && len(corrupt) > 0 && p.survivors.haveIntact(k, c) {
		for _, s := range corrupt {
			p.purge[s] = append(p.purge[s], k)
		}
	}
	return targets
}

// heldLately tells whether a server is held down, since it did not answer its clients, but for no
// longer than a server may be away.
func (p *planner) heldLately(server uint32) bool {
	h, _ := p.sessions.HoldDown(server)
	return p.sessions.Held(server) && time.Since(h.Since) < p.set.OfflineAfter
}

// absent counts the former members that are not up.
func (p *planner) absent(c *fsm.Chunk) (n int) {
	for _, former := range c.Former {
		if !former.Corrupt && p.sessions.StateOf(former.Server, p.set.OfflineAfter) != metapb.Server_ACTIVE {
			n++
		}
	}
	return n
}

// fits tells whether a stale replica may be used. Unless domains are strict, a replica that shares
// a failure domain with another is better than none.
func (p *planner) fits(place topology.Place, want placement.Want, taken []topology.Place) bool {
	return placement.Fits(place, want.Domain, taken) || !want.Strict && placement.Fits(place, topology.Disk, taken)
}

// usable tells whether a server is a candidate that accepts a rebuild.
func (p *planner) usable(server uint32, k fsm.ChunkKey, limit int) bool {
	i := slices.IndexFunc(p.candidates, func(c placement.Candidate) bool { return c.Server == server })
	return i >= 0 && p.accepts(p.candidates[i], k, limit)
}

// accepts tells whether a candidate can take one more rebuild now: it is up and not full, no
// replica of the chunk is being removed there, no rebuild of the chunk has just failed there, and
// fewer than limit are under way there.
func (p *planner) accepts(c placement.Candidate, k fsm.ChunkKey, limit int) bool {
	return p.fleet.Admit(c.Server, balance.Urgent, 0) == balance.Fits && p.isFree(c.Server, k, limit)
}

func (p *planner) isFree(server uint32, k fsm.ChunkKey, limit int) bool {
	return p.targets[server] < limit && p.sessions.Get(server) != nil && !p.pauses.on(k, server) && !p.removing[replica{server, k}]
}

// isOnlyFull reports whether a server with a stale replica lacks nothing but space. If the
// resync has failed there lately, it probably needs some, and is repeated only for a waiting write.
func (p *planner) isOnlyFull(server uint32, k fsm.ChunkKey, limit int) bool {
	isCandidate := slices.ContainsFunc(p.candidates, func(c placement.Candidate) bool { return c.Server == server })
	if !isCandidate || !p.isFree(server, k, limit) {
		return false
	}
	failedLately := !p.pauses.lastTried(k, server, asTarget).IsZero()
	return !failedLately || p.hurried[k]
}

// newcomers returns the candidates that have no replica of the chunk, not even a stale one.
func (p *planner) newcomers(k fsm.ChunkKey, c *fsm.Chunk, limit int) []placement.Candidate {
	return slices.DeleteFunc(slices.Clone(p.candidates), func(n placement.Candidate) bool {
		former := slices.ContainsFunc(c.Former, func(f fsm.FormerMember) bool { return f.Server == n.Server })
		return former || c.Member(n.Server) || !p.accepts(n, k, limit)
	})
}

// begin plans an attempt. move: no replica is missing.
func (p *planner) begin(k fsm.ChunkKey, c *fsm.Chunk, f *fsm.File, targets []target, move bool) {
	a := &attempt{key: k, version: c.Version, insync: slices.Clone(c.Insync), targets: targets, move: move,
		urgent: urgent(c, f), blocks: f.Blocks(), layers: f.Node.Layers, epoch: f.Node.Epoch, partlyReconciled: !f.Reconciled(), size: p.sizeOf(c, f)}
	for i, t := range targets {
		p.fleet.Charge(t.server, a.size.largest)
		if s := p.sessions.Get(t.server); s != nil {
			// its replica without a record may be the last one of a better state, and must not be removed
			targets[i].base = t.base || s.HasLeftover(k)
			s.Damaged.Set(k, false)
		}
	}
	p.workload.add(a)
	p.attempts = append(p.attempts, a)
}

// start carries the attempts out in batches. Urgent ones do not wait for others.
func (p *planner) start(ctx context.Context) {
	var urgent, rest []*attempt
	for _, a := range p.attempts {
		if !p.register(ctx, a) {
			continue
		}
		if a.urgent {
			urgent = append(urgent, a)
		} else {
			rest = append(rest, a)
		}
	}
	for _, group := range append(byServers(urgent), rest) {
		for batch := range slices.Chunk(group, maxBatch) {
			if batch[0].recreate {
				p.work.Go(func() { p.recreateLost(ctx, batch) })
			} else {
				p.work.Go(func() { p.rebuild(ctx, batch) })
			}
		}
	}
}

// byServers groups attempts that need the same servers. Each step of a batch waits for all of its
// servers, so a slow one should delay only the chunks that need it.
func byServers(all []*attempt) (groups [][]*attempt) {
	order := func(a, b *attempt) int {
		return cmp.Or(slices.Compare(a.insync, b.insync), slices.CompareFunc(a.planned, b.planned, func(s, t target) int { return cmp.Compare(s.server, t.server) }))
	}
	slices.SortStableFunc(all, order)
	for len(all) > 0 {
		n := 1
		for n < len(all) && order(all[n], all[0]) == 0 {
			n++
		}
		groups, all = append(groups, all[:n]), all[n:]
	}
	return groups
}
