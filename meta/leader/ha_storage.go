package leader

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"pstorage/meta/fsm"
)

// Stalls returns, by file, how long requests have waited for anything other than space.
func (l *Leader) Stalls() map[uint64]time.Duration { return l.monitor.Clients.Stalls() }

// Evict names, by client ID, the resources whose volumes that client must give up. Its renewals
// report those leases as lost, and they expire as usual. Each call replaces the previous one.
func (l *Leader) Evict(resources map[string][]string) { l.evictions.byClient.Store(&resources) }

// evictions holds the last argument of Evict.
type evictions struct {
	byClient atomic.Pointer[map[string][]string]
}

// of returns a function that reports whether a client must give up a file.
func (e *evictions) of(v *fsm.View, client []byte) func(*fsm.File) bool {
	all := e.byClient.Load()
	if all == nil || (*all)[string(client)] == nil {
		return func(*fsm.File) bool { return false }
	}
	resources, using := (*all)[string(client)], fsm.ResourcesUsing(v)
	return func(f *fsm.File) bool {
		return slices.ContainsFunc(using(f), func(name string) bool { return slices.Contains(resources, name) })
	}
}

// ServerPerHost returns the address of one chunk server that is up on each host, sorted.
func (l *Leader) ServerPerHost() []string {
	byHost := map[string]string{}
	for _, s := range l.sessions.Up() {
		byHost[s.Host] = max(byHost[s.Host], s.Address)
	}
	return slices.Sorted(maps.Values(byHost))
}
