package forward

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/blockstore"
	"pstorage/internal/retry"
	"pstorage/meta/metapb"
)

// routeWatcher asks the leader about all routes of a node in one call, so that a device with a
// session asks for its lease only when something has changed.
type routeWatcher struct {
	client  *blockstore.Client
	started sync.Once

	mu    sync.Mutex
	links map[*link]chan struct{}
}

// watch returns a channel that is closed when the leader does not confirm a link's route.
func (w *routeWatcher) watch(l *link) (outdated <-chan struct{}, stop func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.links[l] = make(chan struct{})
	return w.links[l], func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		delete(w.links, l)
	}
}

func (w *routeWatcher) run(ctx context.Context) {
	for retry.Wait(ctx.Done(), pollInterval) {
		w.check(ctx)
	}
}

func (w *routeWatcher) check(ctx context.Context) {
	w.mu.Lock()
	links := slices.Collect(maps.Keys(w.links))
	w.mu.Unlock()
	var routes []*metapb.Route
	for _, l := range links {
		routes = append(routes, l.latest.Load())
	}
	asked := time.Now()
	unchanged := w.client.ConfirmRoutes(ctx, routes)
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range links {
		if f := l.route.File; unchanged[f.Id] {
			l.device.contact.confirm(f.Epoch, asked)
		} else if outdated := w.links[l]; outdated != nil {
			close(outdated)
			delete(w.links, l)
		}
	}
}
