package recovery

import (
	"slices"
	"time"

	"pstorage/meta/chunks/balance"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/fsm"
)

const (
	// moveWindow is how many moves to one server rebalancing keeps under way.
	moveWindow = 32
	// A round plans with estimated sizes, so it ends after maxRound. roundRest is the least pause
	// before the next one, which starts from the heartbeats again.
	maxRound  = 10 * time.Minute
	roundRest = 3 * time.Second
	// evenPause is how long rebalancing pauses after a search that found nothing to move, unless
	// servers or attributes change.
	evenPause = 10 * time.Minute
	// minDrawn is the least share of the chunks that a search tries. It bounds the chunks that are
	// skipped for each move.
	minDrawn = 1.0 / 64
	// balanceShare bounds the share of the time that the search takes.
	balanceShare = 10
)

// balancing is what the engine remembers of rebalancing between passes.
type balancing struct {
	uneven   bool            // some server is too far off its share
	round    *balance.Ledger // the balance with the moves of this round; nil between rounds
	began    time.Time       // the round
	rest     time.Time       // no search continues before
	cursor   fsm.ChunkKey    // where the search continues, in the next round too
	found    bool            // this lap through the chunks has found a move
	thorough bool            // no chunk is skipped, because the previous lap found none
}

func (b *balancing) endRound(rest time.Duration) { b.round, b.rest = nil, time.Now().Add(rest) }

// endLap ends the round because nothing is left to search for.
func (b *balancing) endLap() {
	rest := roundRest
	if b.thorough && !b.found {
		b.uneven, rest = false, evenPause
	}
	b.endRound(rest)
	b.cursor, b.found, b.thorough = fsm.ChunkKey{}, false, !b.found && !b.thorough
}

// balancer is one pass of rebalancing. It searches only until each server that lacks data has a
// full window of moves, so these servers set the pace.
type balancer struct {
	*mover
	*balancing
	open    []placement.Candidate // the servers that lack data, and whose window is not full
	waiting bool                  // others lack data too
}

func (b *balancer) run() {
	allowed := b.set.Rebalance && !b.stopped && len(b.active) == b.moving()
	if b.round != nil && (!allowed || time.Since(b.began) > maxRound) {
		b.endRound(roundRest)
	}
	if !allowed || time.Now().Before(b.rest) || b.round == nil && !b.beginRound() {
		return
	}
	b.findOpen()
	wrapped := len(b.open) > 0 && b.search()
	if !b.waiting && (wrapped || len(b.open) == 0) {
		b.endLap()
	}
}

// beginRound begins a round if the previous one has had its effect, and servers are off their
// shares.
func (b *balancer) beginRound() bool {
	if len(b.active)+len(b.checking) > 0 {
		return false
	}
	part := balance.Begin
	if b.uneven {
		part = balance.End
	}
	uneven := b.ledger.Uneven(part)
	if uneven && !b.uneven {
		b.log.Info("rebalancing started")
	}
	if b.uneven = uneven; uneven {
		b.round, b.began, b.thorough = balance.NewLedger(b.fleet), time.Now(), b.thorough && !b.found
	}
	return uneven
}

// findOpen asks the heartbeats too, because the replicas may be larger than the round estimates.
func (b *balancer) findOpen() {
	all := b.round.Receivers(b.ledger.Receivers(b.candidates))
	size, crowded := max(uint64(b.round.Typical()), 1), []uint32(nil)
	b.open, b.waiting = nil, false
	for _, c := range all {
		switch verdict := b.fleet.Admit(c.Server, balance.Background, size); {
		case verdict == balance.NoSpace:
			crowded = append(crowded, c.Server)
		case verdict == balance.Busy, b.targets[c.Server] >= moveWindow:
			b.waiting = true
		case b.sessions.Unproven(c.Server), b.sessions.Unreliable(c.Server): // a move might trade a good replica for a bad one
			b.waiting = true
		default:
			b.open = append(b.open, c)
		}
	}
	if len(all) > 0 && len(crowded) == len(all) {
		b.waiting = true
		b.sessions.Claims.Pause(balance.Rebalancing) // not worth purging the trash for
	}
}

// search continues at the cursor, and reports whether it has passed the last chunk. It tries about
// twice as many chunks as have to move, so that they come from many volumes.
func (b *balancer) search() (wrapped bool) {
	began, seen, from := time.Now(), 0, b.cursor
	drawn, typical := max(2*b.ledger.Wanted(), minDrawn), b.round.Typical()
	b.cursor, wrapped = fsm.ChunkKey{}, true
	b.view.AllChunks(from, func(k fsm.ChunkKey, c *fsm.Chunk) bool {
		if seen++; isSliceOver(seen, began) || b.saturated() || len(b.open) == 0 {
			b.cursor, wrapped = k, false
		} else if b.thorough || b.random.Float64() < drawn {
			b.try(k, c, typical)
		}
		return wrapped
	})
	b.metrics.searched.Add(float64(seen))
	b.rest = time.Now().Add(balanceShare * time.Since(began))
	return wrapped
}

// try moves a replica of a chunk that needs nothing else, if that evens out the space.
func (b *balancer) try(k fsm.ChunkKey, c *fsm.Chunk, typical float64) {
	if !b.chunk(k) || b.active[k] != nil {
		return
	}
	f, size := b.file(k.File), 0.0
	if len(c.Insync) != int(f.Policy.Norm) || slices.ContainsFunc(c.Insync, b.fleet.Leaving) {
		return
	}
	if b.sessions.Paths.Pending(f.Node.Holder.GetId()) {
		b.found = true // so that another lap follows soon
		return
	}
	// The replicas of a packed chunk take almost no space, and a move would abort a conversion.
	if len(b.view.Packs().Of(k)) > 0 || b.leader.Converting(k) {
		return
	}
	// Shards and emptied replicas lower a server's average, and moves that are larger than planned
	// would overshoot for ever. So with packs a replica counts as full.
	if b.view.Packs().Usage(0).Packs > 0 {
		size = max(typical, float64(f.Node.ChunkSize))
	}
	reachable, _ := b.brokenPaths(k.File).Split(b.open)
	from, to, ok := b.round.MoveOf(size, c.Insync, placement.WantOf(f.Policy, b.set.StrictFailureDomain), reachable)
	if !ok {
		return
	}
	if b.found = true; b.moveGently(k, c, f, to) {
		b.victims[k] = from
	}
	b.findOpen()
}
