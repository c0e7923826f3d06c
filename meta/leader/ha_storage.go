package leader

import (
	"slices"
	"sync/atomic"

	"pstorage/meta/fsm"
	"pstorage/meta/internal/status"
)

// Stalls returns, by file, the requests that wait for anything other than space.
func (l *Leader) Stalls() map[uint64]status.Stall { return l.monitor.Clients.Stalls() }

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

// ServersUp returns the addresses of the chunk servers that are up, by ID.
func (l *Leader) ServersUp() map[uint32]string {
	addresses := map[uint32]string{}
	for _, s := range l.sessions.Up() {
		addresses[s.ID] = s.Address
	}
	return addresses
}
