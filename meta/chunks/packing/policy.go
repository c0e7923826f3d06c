package packing

import (
	"math"
	"slices"
	"time"

	"pstorage/meta/packpb"
)

const (
	// shardOverhead is what a shard takes besides its data: a header, a table, and the pack's index.
	shardOverhead = 12 << 10
	// A chunk is packed if that takes at most worthPercent of the space of its replicas.
	worthPercent = 90
	// While less than scarceReserves times the reserve for overwrites is free, a chunk is repacked if
	// it takes scarcePercent more space than a new pack.
	scarceReserves = 4
	scarcePercent  = 8
	// After longIdle, a chunk is repacked if it takes idlePercent more space than a new pack.
	idlePercent = 3
	longIdle    = time.Hour
)

// action is what a chunk needs.
type action int

const (
	keep action = iota
	hot         // it would be packed, but is being written
	pack
	unpack
	compare // it is in the activity log, but nobody writes it
	restore // its lost blocks are to be taken from a stranded pack
)

// goal is how a volume's chunks are to be stored.
type goal struct {
	scheme   packpb.Scheme // zero: only replicas
	compress bool
	replicas uint64
	// repackPercent is how much more space than a new pack a chunk may take. The write amplification
	// is about 3 + 300/repackPercent. With 0, every chunk is packed, even if that saves nothing.
	repackPercent uint64
}

// fits reports whether a pack is as the goal wants it, and of a known size.
func (g goal) fits(p *packpb.Pack) bool {
	return p.Identity.Scheme() == g.scheme && p.Compressed == g.compress && p.ShardSize > 0
}

// facts is what is known of a chunk.
type facts struct {
	goal
	packs      []*packpb.Pack // that its members use
	mixed      bool           // not all members use the same
	clean      bool
	busy       bool   // it has all of its replicas, and a client is writing them
	own, live  uint64 // bytes of data in one replica, and in a new pack
	compressed uint64 // thousandths of its size that the data keeps
	idle       time.Duration
}

// current returns the chunk's pack, if all members use it and it is as the goal wants it.
func (f facts) current() *packpb.Pack {
	if len(f.packs) == 1 && !f.mixed && f.fits(f.packs[0]) {
		return f.packs[0]
	}
	return nil
}

// outdated reports whether a member uses a pack of another scheme than the goal's.
func (f facts) outdated() bool {
	return slices.ContainsFunc(f.packs, func(p *packpb.Pack) bool { return p.Identity.Scheme() != f.scheme })
}

// plain returns the space that replicas alone would take.
func (f facts) plain() uint64 { return f.replicas * f.live }

// used returns the space that the chunk takes.
func (f facts) used() uint64 {
	used := f.replicas * f.own
	for _, p := range f.packs {
		used += spaceOf(p)
	}
	return used
}

func spaceOf(p *packpb.Pack) uint64 { return p.Stored() + uint64(len(p.Shards))*shardOverhead }

// wastes reports whether a new pack is larger than replicas would be, and so would be unpacked
// again.
func (f facts) wastes(p *packpb.Pack) bool { return f.repackPercent > 0 && spaceOf(p) > f.plain() }

// fresh estimates the space of a new pack. The estimate for an unchanged chunk is exact, so that it
// is not repacked for ever.
func (f facts) fresh() uint64 {
	shard := f.live / uint64(f.scheme.Data)
	if p := f.current(); p != nil && p.DataSize > 0 && (f.compressed == 0 || f.own == 0) {
		shard = p.ShardSize * f.live / p.DataSize
	} else if f.compressed != 0 {
		shard = shard * f.compressed / 1000
	}
	return uint64(f.scheme.Shards()) * (shard + shardOverhead)
}

// decide returns what the chunk needs.
func (f facts) decide() action {
	packed := len(f.packs) > 0
	if f.scheme == (packpb.Scheme{}) {
		return choose(packed, unpack)
	}
	worthwhile := f.fresh()*100 <= f.plain()*worthPercent || f.repackPercent == 0 && f.live > 0
	due := f.current() == nil || f.used()*100 > f.fresh()*(100+f.tolerance())
	switch {
	case worthwhile && due && f.clean:
		return pack
	case f.busy && f.outdated(): // it may never be idle
		return unpack
	case packed && f.used() > f.plain() && (!f.clean || !worthwhile):
		return unpack
	case !worthwhile:
		return choose(packed && f.current() == nil, unpack)
	}
	return choose(due, hot)
}

func (f facts) tolerance() uint64 {
	if f.idle >= longIdle {
		return min(idlePercent, f.repackPercent)
	}
	return f.repackPercent
}

func choose(needed bool, a action) action {
	if needed {
		return a
	}
	return keep
}

// gain returns the space that an action frees, which may be negative. A restore outranks all, since
// its volume is locked.
func (f facts) gain(a action) int64 {
	switch a {
	case restore:
		return math.MaxInt64
	case pack:
		return int64(f.used()) - int64(f.fresh())
	}
	return int64(f.used()) - int64(f.plain())
}
