package blockstore

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"pstorage/meta/metapb"
)

// A dying disk can need seconds for each request, and so never miss a deadline. Every write and
// flush then waits for it. The client reports such a straggler, and the leader drops its replicas
// unless its load explains the delays.
const (
	// A server delays a write, flush or version bump if it answers at least slowRequest after all
	// others, and takes stragglerFactor times as long.
	stragglerFactor = 5
	// It is a straggler after stragglerTime of such delays, with no pause of stragglerPause or more.
	// Each counts for at most maxDelay, so that a single stall drops nothing.
	stragglerTime  = int64(10 * time.Second)
	stragglerPause = int64(15 * time.Second)
	maxDelay       = stragglerTime / 2
)

// delays adds up the time for which a server alone has kept this client's requests waiting.
type delays struct {
	mu    sync.Mutex
	total int64
	end   int64 // of the last delay
}

// add records a delay, and reports whether the server is a straggler. Overlapping delays count
// once.
func (d *delays) add(from, to int64) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if from-d.end >= stragglerPause {
		d.total = 0
	}
	d.total += min(max(to-max(from, d.end), 0), maxDelay)
	d.end = max(d.end, to)
	return d.total >= stragglerTime
}

// noteDelay checks answered calls that were sent together for a server that has delayed them. It
// ignores failed calls, so that the timeout of one server does not excuse another.
func (v *Volume) noteDelay(calls []*call, sent int64) {
	calls = slices.DeleteFunc(slices.Clone(calls), func(c *call) bool { return !c.succeeded() })
	if len(calls) < 2 {
		return
	}
	slices.SortFunc(calls, func(a, b *call) int { return cmp.Compare(b.answered, a.answered) })
	last, others := calls[0], calls[1].answered
	delayed := last.answered-others >= slowRequest && last.answered-sent >= stragglerFactor*(others-sent)
	if delayed && last.vs.link.delays.add(others, last.answered) {
		last.vs.straggles.Store(true)
		v.wakeRepair()
	}
}

func pointersTo(calls []call) (all []*call) {
	for i := range calls {
		all = append(all, &calls[i])
	}
	return all
}

// dropStragglers asks the leader to drop stragglers from the chunks that can spare them, and to
// replace them in the other chunks that are being written.
func (v *Volume) dropStragglers() {
	for _, vs := range v.allServers() {
		if !vs.straggles.Swap(false) || v.c.now() < vs.nextComplaint {
			continue
		}
		vs.nextComplaint = v.c.now() + stragglerPause
		var spare []uint32
		v.table.each(func(ch *chunkState) bool {
			ch.mu.Lock()
			defer ch.mu.Unlock()
			if ch.has(vs) && len(ch.insync) > max(int(v.minReplicas.Load()), metapb.MinStragglerPeers) {
				spare = append(spare, ch.index)
			}
			return true
		})
		for indices := range slices.Chunk(spare, mapBatch) {
			if len(v.drop(vs, &metapb.DropRequest{Indices: indices, Reason: metapb.ReasonSlow}).GetDropped()) == 0 {
				break
			}
		}
		if left := indicesOn(vs, v.unclean.list()); len(left) > 0 {
			v.drop(vs, &metapb.DropRequest{Replace: left[:min(len(left), mapBatch)], Reason: metapb.ReasonSlow})
		}
	}
}
