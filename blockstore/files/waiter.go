package files

import (
	"context"
	"errors"

	"pstorage/blockstore/block"
)

// waiter takes the completed requests of one call.
type waiter struct {
	v    *volume
	ctx  context.Context
	done chan struct{}
}

// originKey is the context key of the request on whose behalf a call is made.
type originKey struct{}

// onBehalfOf returns the context for such a call. It never ends, so the call outlasts its requests.
func onBehalfOf(r *block.Request) context.Context {
	return context.WithValue(context.Background(), originKey{}, r)
}

// originIs reports whether the call is made on behalf of a request, and that is in some state.
func (w *waiter) originIs(state func(*block.Request) bool) bool {
	r, _ := w.ctx.Value(originKey{}).(*block.Request)
	return r != nil && state(r)
}

// Hurries implements block.Hurrier: a process that is being killed waits for its call to return.
func (w *waiter) Hurries(*block.Request) bool { return ended(w.ctx) || w.originIs(block.Hurried) }

// Abandons implements block.Abandoner.
func (w *waiter) Abandons(*block.Request) bool { return w.originIs(block.Unwanted) }

// Complete implements block.Completer. The device reports lost writes to one flush only, whose
// caller may have stopped waiting.
func (w *waiter) Complete(batch []*block.Request) {
	for _, r := range batch {
		if r.Err != nil && errors.Is(r.Err, block.ErrLostWrites) {
			w.v.lose(r.Err)
		}
		w.done <- struct{}{}
	}
}
