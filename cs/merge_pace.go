package cs

import (
	"context"
	"time"
)

const (
	// idleBatch is how many replicas are merged at once, so that they share transactions and disk
	// flushes. Requests queue behind a batch, so activeBatch applies while there are clients.
	idleBatch   = 64
	activeBatch = 8
	// filesPerMerge keeps a batch from displacing more than a quarter of the open files.
	filesPerMerge = 8
	// Beside clients, merges get 1/mergeShare of the time. That is little, because a write waits for
	// the slowest of its servers, which rest at different times.
	mergeShare = 16
	// longestRest bounds the effect of one stall of the disk.
	longestRest = 10 * time.Second
	// Merges that have lasted for overdueAfter, without a break of mergeBreak, no longer rest.
	// Otherwise a schedule could delete snapshots faster than they are merged.
	overdueAfter = 5 * time.Minute
	mergeBreak   = 5 * time.Second
)

// mergePace sizes the batches of merges, and rests between them. Most merges move too few bytes for
// the throttle to slow them down. Their cost is in syncs, which shows in the time that they take.
type mergePace struct {
	clients   *loadMeter
	openFiles int

	busySince    time.Time // the last break
	began, ended time.Time // the last batch
}

// begin returns how many replicas the next batch may have.
func (p *mergePace) begin() int {
	if p.began = time.Now(); p.began.Sub(p.ended) >= mergeBreak {
		p.busySince = p.began
	}
	n := idleBatch
	if p.clients.active() {
		n = activeBatch
	}
	return max(1, min(n, p.openFiles/filesPerMerge))
}

// end rests after a batch. waited is how long the throttle has delayed it already.
func (p *mergePace) end(ctx context.Context, waited time.Duration) {
	if took := time.Since(p.began); p.clients.active() && time.Since(p.busySince) < overdueAfter {
		_ = awaitTurn(ctx, min(mergeShare*(took-waited)-took, longestRest)) // the caller checks ctx
	}
	p.ended = time.Now()
}
