package agent

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pstorage/meta/hapb"
)

// resumeTimeout limits the start of what was stopped for another node that did not get it.
const resumeTimeout = time.Minute

// handOver ends the resource in order, for another node. If that takes too long the resource is
// served on.
func (r *runner) handOver(ctx context.Context, order *hapb.Order) time.Duration {
	within := time.Duration(order.GetWithinMs()) * time.Millisecond
	if within == 0 {
		return r.stop(ctx)
	}
	limited, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	err := r.endInOrder(limited)
	if err == nil {
		r.stopped(ctx)
		return 0
	}
	if ctx.Err() != nil {
		return 0
	}
	resume, cancel := context.WithTimeout(ctx, resumeTimeout)
	defer cancel()
	if failure := r.start(resume); failure != nil {
		return r.fail(ctx, hapb.Serving_FAILED, errors.Join(err, failure))
	}
	for _, p := range r.parts {
		if q, ok := p.Part.(Quiescer); ok {
			q.Resume()
		}
	}
	r.report(ctx, hapb.Serving_KEPT, err)
	return 0
}

// endInOrder stops the resource without failing a request. Parts that are suspended have to work
// again for that.
func (r *runner) endInOrder(ctx context.Context) error {
	if r.interrupted {
		if err := r.start(ctx); err != nil {
			return err
		}
	}
	if err := r.quiesce(ctx); err != nil {
		return err
	}
	r.noteClients()
	return r.stopParts(ctx, 0, false)
}

// noteClients keeps the clients that are connected, for the last report: some may be newer than the
// one before.
func (r *runner) noteClients() {
	now := clients(r.parts)
	r.agent.mu.Lock()
	defer r.agent.mu.Unlock()
	r.clients = now
}

// quiesce has all parts finish the requests of clients.
func (r *runner) quiesce(ctx context.Context) error {
	for _, p := range slices.Backward(r.parts) {
		if q, ok := p.Part.(Quiescer); ok {
			if err := q.Quiesce(ctx); err != nil {
				return fmt.Errorf("%s: %w", describe(p.is), err)
			}
		}
	}
	return nil
}
