package blockstore

import (
	"slices"
	"time"

	"pstorage/cs/pack"
	"pstorage/cs/shards"
)

// shardHealth classifies the shards of a pack by their servers, with one bit for each shard.
type shardHealth struct {
	down    uint32
	suspect uint32 // the latency is high, or was when it was last measured
	slow    uint32 // suspect, and better decoded from the others
}

func (w *packView) health(now int64) (h shardHealth) {
	latency := func(number int) time.Duration {
		if place := w.shards[number]; place.isUp() {
			return time.Duration(place.vs.link.reads.readCost(now))
		}
		return shards.Unavailable
	}
	for number := range w.shards {
		switch own := latency(number); {
		case own == shards.Unavailable:
			h.down |= 1 << number
		case own > shards.SlowMargin:
			h.suspect |= 1 << number
			if shards.IsSlow(own, w.index.Scheme, latency) {
				h.slow |= 1 << number
			}
		}
	}
	return h
}

func (plan *packPlan) readsAny(set uint32) bool {
	return set != 0 && slices.ContainsFunc(plan.Requests, func(r pack.Request) bool { return set>>r.Shard&1 != 0 })
}

// probe measures those of the pack's servers that are due. That includes servers which the plan
// does not use, because a replica looks slow after it has waited for another server's shard.
func (plan *packPlan) probe(b *batch) {
	for _, place := range plan.view.shards {
		if !place.isUp() || !place.vs.link.needsProbe(0, b.now) {
			continue
		}
		var like call
		place.address(&like, plan.Requests[0])
		if p := newProbe(place.vs, &like.Call, b.now); p != nil {
			b.add(place.vs.link, &p.Call)
		}
	}
}
