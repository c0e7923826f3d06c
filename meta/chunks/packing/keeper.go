package packing

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
	"pstorage/meta/metapb"
	"pstorage/meta/packpb"
)

const (
	// checkPause is the least time between two searches for packs that lack shards.
	checkPause = time.Second
	// repairFor is how long repairs go on before the next search, which may find more urgent ones.
	repairFor = 10 * time.Second
	// maxBadShards is how many damaged shards of one server a search takes.
	maxBadShards = 1 << 20
	// repairPause is how long a pack is left alone after its repair has failed.
	repairPause = 5 * time.Second
	// confirmLoss is how far apart two repairs must find data lost before it is given up (ShardLost).
	confirmLoss = time.Minute
)

// keeper rebuilds the shards that are lost, and moves those that belong elsewhere.
type keeper struct {
	*cluster
	woken, ended chan struct{}
	jobs         sync.WaitGroup
	mover        mover
	rebuilt      atomic.Uint64

	mu     sync.Mutex
	active map[uint64]bool
	paused map[uint64]time.Time // until when
	losses map[uint64]loss
	failed map[uint64]verdict    // of affected packs whose last repair has failed
	health map[uint64]redundancy // by file, and the sum for 0; only with packs that lack shards
	pinned map[uint64]bool       // files with a stranded pack whose shard cannot leave a server that is being removed
}

// loss has the times at which the repairs of a pack have found data lost, without a success since.
type loss struct{ first, last time.Time }

// redundancy describes the packs of a file that lack shards.
type redundancy struct {
	degraded uint64
	spare    int  // the least of any of them
	down     bool // one that cannot be read has a shard on a server that may return
}

// need says why a shard has to be written again.
type need int

const (
	sound need = iota
	away       // its server is expected back
	leaving
	lost    // with its server
	damaged // on a server that can take the new copy
)

// repair is a shard that is to be written again.
type repair struct {
	pack   uint64
	number int
	spare  int    // how many more failure domains the pack can lose
	to     uint32 // 0: anywhere
	needs  []need // of all shards

	incomplete bool // the pack lacks a shard
	down       bool // a shard is on a server that may return
	patchy     bool // it can be read unless its damaged shards have bad blocks at the same offset
}

// add accounts for an incomplete pack. Only reading it shows whether the bad blocks of several
// shards overlap, so a patchy pack counts as readable until that has failed.
func (h redundancy) add(r repair, unreadable bool) redundancy {
	if r.patchy && !unreadable {
		r.spare = max(r.spare, 0)
	}
	if h.degraded == 0 {
		h.spare = r.spare
	}
	return redundancy{h.degraded + 1, min(h.spare, r.spare), h.down || r.down && r.spare < 0}
}

func newKeeper(c *cluster) *keeper {
	return &keeper{cluster: c, woken: make(chan struct{}, 1), ended: make(chan struct{}, 1),
		active: map[uint64]bool{}, paused: map[uint64]time.Time{}, losses: map[uint64]loss{}, failed: map[uint64]verdict{}}
}

func (k *keeper) wake() {
	k.mover.due.Store(true)
	retry.Wake(k.woken)
}

func (k *keeper) isLost(pack uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.losses[pack].last.Sub(k.losses[pack].first) >= confirmLoss
}

func (k *keeper) isPaused(pack uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return time.Now().Before(k.paused[pack])
}

func (k *keeper) isIdle() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return len(k.active) == 0
}

func (k *keeper) run(ctx context.Context) {
	defer k.jobs.Wait()
	for ctx.Err() == nil {
		began := time.Now()
		queue := k.search()
		rest := max(checkPause, searchShare*time.Since(began))
		began = time.Now()
		k.work(ctx, queue, max(repairFor, rest))
		timer := time.NewTimer(rest - time.Since(began))
		select {
		case <-ctx.Done():
		case <-k.woken:
		case <-timer.C:
		}
		timer.Stop()
	}
}

// search returns the shards to write, those of the packs with the least redundancy first.
func (k *keeper) search() (queue []repair) {
	health, set, stopped := map[uint64]redundancy{}, k.leader.Settings(), k.recovery.Stopped()
	bad, pinned := k.badShards(), map[uint64]bool{}
	var affected map[uint64]bool
	_ = k.leader.View(func(v *fsm.View) error { // after an error, the next search tries again
		if v.Packs().Usage(0).Packs == 0 {
			return nil
		}
		j := &judge{cluster: k.cluster, view: v, set: set, fleet: k.sessions.Fleet(v, set), stopped: stopped}
		affected = j.affected(bad)
		for id := range affected {
			p := v.Packs().Get(id)
			r, needed := j.repairOf(p)
			if p.Stranded() && k.isLost(id) { // it is tried again when that is forgotten
				if needed = false; slices.ContainsFunc(p.Servers(), j.isReleasing) {
					pinned[p.Identity.File] = true
				}
			}
			if r.incomplete && p.Live() {
				for _, file := range []uint64{0, p.Identity.File} {
					health[file] = health[file].add(r, k.verdictOn(id).unreadable)
				}
			}
			if needed && !k.isPaused(id) {
				queue = append(queue, r)
			}
		}
		if len(queue) == 0 {
			queue = k.mover.search(j, affected, len(health) == 0, k.isIdle())
		}
		return nil
	})
	slices.SortStableFunc(queue, func(a, b repair) int { return cmp.Or(cmp.Compare(a.spare, b.spare), cmp.Compare(a.pack, b.pack)) })
	k.mu.Lock()
	defer k.mu.Unlock()
	k.health, k.pinned = health, pinned
	maps.DeleteFunc(k.paused, func(_ uint64, until time.Time) bool { return time.Now().After(until) })
	maps.DeleteFunc(k.failed, func(pack uint64, _ verdict) bool { return !affected[pack] })
	maps.DeleteFunc(k.losses, func(_ uint64, l loss) bool { return time.Since(l.last) > 10*confirmLoss })
	return slices.DeleteFunc(queue, func(r repair) bool { return k.active[r.pack] || !k.paused[r.pack].IsZero() })
}

// badShards lists the shards that servers have reported, before the view that they are looked up
// in.
func (k *keeper) badShards() map[uint32][]fsm.ChunkKey {
	bad := map[uint32][]fsm.ChunkKey{}
	for _, s := range k.sessions.Up() {
		bad[s.ID] = s.BadShards(maxBadShards)
	}
	return bad
}

// judge decides about shards at one moment.
type judge struct {
	*cluster
	view    *fsm.View
	set     config.Settings
	fleet   balance.Fleet
	stopped bool
}

// affected returns the packs with a shard that is damaged, or on a server that is down, cut off or
// leaving.
func (j *judge) affected(bad map[uint32][]fsm.ChunkKey) map[uint64]bool {
	packs := map[uint64]bool{}
	for _, server := range append(slices.Collect(maps.Keys(j.fleet)), 0) {
		s := j.sessions.Get(server)
		if s == nil || j.sessions.CutOff(server) || j.fleet.Leaving(server) {
			for name := range j.view.Packs().On(server) {
				packs[name.Pack] = true
			}
			continue
		}
		for _, key := range bad[server] {
			if j.view.Packs().Holds(server, key) {
				packs[packpb.ShardIn(key.File, key.Index).Pack] = true
			} else if !s.IsPreparing(key) {
				s.Clear(key)
			}
		}
	}
	return packs
}

func (j *judge) isReleasing(server uint32) bool {
	s := j.view.Server(server)
	return s.GetReleasing() && !s.GetDropped()
}

// wantOf returns where the shards of a pack belong.
func (j *judge) wantOf(p *packpb.Pack) placement.Want {
	return wantOf(j.view.Policy(p.Identity.File, j.view.Node(p.Identity.File)), p.Identity.Scheme(), j.set)
}

func (j *judge) needOf(p *packpb.Pack, number int) need {
	server := p.Shards[number].Server
	if known := j.view.Server(server); known == nil || known.Dropped {
		return lost
	}
	switch state := j.sessions.StateForReaders(server, j.set.OfflineAfter); {
	case state == metapb.Server_OFFLINE && !j.stopped:
		return lost
	case state != metapb.Server_ACTIVE:
		return away
	case !j.sessions.Sound(server, fsm.ShardKey(p.Name(number))):
		return damaged
	case j.fleet.Leaving(server):
		return leaving
	}
	return sound
}

// repairOf chooses the shard of a pack that is needed most. One on a host in maintenance is waited
// for, unless the pack has no redundancy left.
func (j *judge) repairOf(p *packpb.Pack) (r repair, needed bool) {
	var available []uint32
	present, down := 0, false
	needs := make([]need, len(p.Shards))
	for number, s := range p.Shards {
		switch needs[number] = j.needOf(p, number); needs[number] {
		case sound, leaving:
			available = append(available, s.Server)
			present++
		case damaged:
			present++
		default:
			known := j.view.Server(s.Server)
			down = down || known != nil && !known.Dropped
		}
	}
	r = repair{pack: p.Identity.Id, needs: needs, incomplete: len(available) < len(needs), down: down, patchy: present > int(p.Identity.Data),
		spare: survivable(leastDomain(j.wantOf(p)), j.fleet.Places(available), int(p.Identity.Data))}
	for number, n := range needs {
		if n == away && r.spare == 0 && !j.stopped && j.sessions.Postponed(p.Shards[number].Server, j.set.OfflineAfter) {
			needs[number] = lost
		}
	}
	worst := slices.Max(needs)
	r.number = slices.Index(needs, worst)
	return r, worst >= leaving
}

func (k *keeper) work(ctx context.Context, queue []repair, limit time.Duration) {
	end := time.Now().Add(limit)
	for _, r := range queue {
		for !k.begin(r) {
			select {
			case <-k.ended:
			case <-ctx.Done():
				return
			}
		}
		k.jobs.Go(func() {
			err := k.rebuild(ctx, r)
			k.diagnose(r, err, func() error { return k.verify(ctx, r) })
			k.finish(r, err)
		})
		if time.Now().After(end) {
			return
		}
	}
}

// begin allows a job for each server that is up, and fewer for moves.
func (k *keeper) begin(r repair) bool {
	limit := len(k.sessions.Up())
	if r.to != 0 {
		limit /= serversPerJob
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if len(k.active) >= max(1, limit) {
		return false
	}
	k.active[r.pack] = true
	return true
}

func (k *keeper) finish(r repair, err error) {
	quiet := errors.Is(err, context.Canceled) || errors.Is(err, errNoPlace) || errors.Is(err, fsm.ErrNotFound)
	if err != nil && !quiet {
		k.log.Info("shard rebuild postponed", "pack", r.pack, "shard", r.number, "error", err)
	}
	defer retry.Wake(k.ended)
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.active, r.pack)
	if err != nil {
		k.paused[r.pack] = time.Now().Add(repairPause)
	}
	if errors.Is(err, errLost) {
		k.losses[r.pack] = loss{cmp.Or(k.losses[r.pack].first, time.Now()), time.Now()}
	} else {
		delete(k.losses, r.pack)
	}
}
