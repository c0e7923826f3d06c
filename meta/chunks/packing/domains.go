package packing

import (
	"context"
	"maps"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/topology"
	"pstorage/meta/config"
	"pstorage/meta/fsm"
)

const (
	// auditInterval is the time between two audits of all files, unless places or attributes change.
	auditInterval = time.Minute
	// auditBatch is how many chunks are checked in one view.
	auditBatch = 4096
)

// auditor finds the chunks with several replicas or shards in one failure domain. Placement avoids
// that, but a disk can move to another host, and a volume can get another kind of domain. The
// keeper and the recovery of replicas move them apart if they find a free domain.
type auditor struct {
	*cluster
	due    atomic.Bool // places or attributes have changed
	result atomic.Pointer[map[uint64]overlap]
}

// overlap describes the worst such chunk of a file.
type overlap struct {
	domain   string // the kind
	survives int    // further failures of such domains
	servers  [2]uint32
}

// overlaps returns the result of the last audit, by file. The caller must not change it.
func (a *auditor) overlaps() map[uint64]overlap {
	if found := a.result.Load(); found != nil {
		return *found
	}
	return nil
}

// run checks only the files with an overlap between two audits of all.
func (a *auditor) run(ctx context.Context) {
	for next := time.Now(); ; {
		began, found := time.Now(), map[uint64]overlap{}
		var err error
		if a.due.Swap(false) || !began.Before(next) {
			next, err = began.Add(auditInterval), a.audit(ctx, 0, math.MaxUint64, found)
		} else {
			for file := range a.overlaps() {
				if err = a.audit(ctx, file, file, found); err != nil {
					break
				}
			}
		}
		if err == nil {
			a.result.Store(&found)
		}
		if retry.Sleep(ctx, max(checkPause, searchShare*time.Since(began))) != nil {
			return
		}
	}
}

// audit adds the overlaps of the files from first to last.
func (a *auditor) audit(ctx context.Context, first, last uint64, found map[uint64]overlap) error {
	for from, more := (fsm.ChunkKey{File: first}), true; more && ctx.Err() == nil; {
		set, seen := a.leader.Settings(), 0
		more = false
		err := a.leader.View(func(v *fsm.View) error {
			x := inspection{cluster: a.cluster, view: v, set: set, fleet: a.sessions.Fleet(v, set), found: found}
			v.AllChunks(from, func(k fsm.ChunkKey, c *fsm.Chunk) bool {
				if seen++; seen > auditBatch || k.File > last {
					from, more = k, k.File <= last
					return false
				}
				x.chunk(k, c)
				return true
			})
			return nil
		})
		if err != nil {
			return err
		}
	}
	return ctx.Err()
}

// inspection checks chunks in one view, in the order of their files.
type inspection struct {
	*cluster
	view  *fsm.View
	set   config.Settings
	fleet balance.Fleet
	found map[uint64]overlap

	file   uint64
	policy fsm.Policy
	packed bool
}

func (x *inspection) chunk(k fsm.ChunkKey, c *fsm.Chunk) {
	if k.File != x.file {
		n := x.view.Node(k.File)
		if n == nil {
			return
		}
		x.file, x.policy, x.packed = k.File, x.view.Policy(k.File, n), x.view.Packs().Usage(k.File).Packs > 0
	}
	domain := leastDomain(placement.WantOf(x.policy, x.set.StrictFailureDomain || x.policy.Scheme().Data > 1))
	x.check(domain, c.Insync, 1, int(x.policy.Norm), func(int) fsm.ChunkKey { return k })
	if !x.packed {
		return
	}
	for _, p := range x.view.Packs().Of(k) {
		if s := p.Identity.Scheme(); p.Live() {
			x.check(leastDomain(wantOf(x.policy, s, x.set)), p.Servers(), s.Data, s.Shards(), func(i int) fsm.ChunkKey { return fsm.ShardKey(p.Name(i)) })
		}
	}
}

// check judges the replicas or shards on some servers. A read needs some of them, and they are
// wanted in so many domains. A move leaves a surplus one for a moment, which may share a domain.
func (x *inspection) check(domain string, servers []uint32, needed, wanted int, key func(int) fsm.ChunkKey) {
	pair, shared := x.sharing(domain, servers)
	if !shared {
		return
	}
	var available []uint32
	for i, server := range servers {
		if x.sessions.Readable(server, key(i)) || x.sessions.MayComeBack(server) {
			available = append(available, server)
		}
	}
	o := overlap{domain, survivable(domain, x.fleet.Places(available), needed), pair}
	if worst, known := x.found[x.file]; o.survives < wanted-needed && (!known || o.survives < worst.survives) {
		x.found[x.file] = o
	}
}

// sharing returns two of the servers that are in one domain.
func (x *inspection) sharing(domain string, servers []uint32) (pair [2]uint32, found bool) {
	for i, a := range servers {
		for _, b := range servers[:i] {
			if topology.Together(domain, x.fleet.Place(a), x.fleet.Place(b)) && x.exists(a) && x.exists(b) {
				return [2]uint32{min(a, b), max(a, b)}, true
			}
		}
	}
	return pair, false
}

func (x *inspection) exists(server uint32) bool {
	s := x.view.Server(server)
	return s != nil && !s.Dropped
}

// survivable returns how many domains of a kind can fail, whichever they are, so that the needed
// number of places remains. It is negative if there are too few already.
func survivable(domain string, places []topology.Place, needed int) (failures int) {
	spare, sizes := len(places)-needed, map[string]int{}
	if spare < 0 {
		return spare
	}
	for _, p := range places {
		sizes[p.Domain(domain)]++
	}
	for _, size := range slices.Backward(slices.Sorted(maps.Values(sizes))) {
		if spare -= size; spare >= 0 {
			failures++
		}
	}
	return failures
}
