package sessions

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/internal/catalog"
	"pstorage/meta/metapb"
)

// UnknownAdvice says what to do about an UnknownServer.
var UnknownAdvice = catalog.ChunkServerUnknown.Row().Remedy

// maxUnknown bounds the unknown servers that the leader remembers.
const maxUnknown = 1000

// UnknownServer is a running chunk server of this cluster that the metadata has no record of.
// Records are never deleted, so it was created in changes that mds-recover has missed. It is
// refused, because only a verification can adopt its replicas (R13).
type UnknownServer struct {
	ID    uint32
	Host  string
	Since time.Time

	lastSeen time.Time
}

type unknownServers struct {
	mu  sync.Mutex
	all map[uint32]UnknownServer
}

func (u *unknownServers) note(reg *metapb.Register) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expire()
	if u.all == nil {
		u.all = map[uint32]UnknownServer{}
	}
	s, listed := u.all[reg.Id]
	if !listed {
		s = UnknownServer{ID: reg.Id, Since: time.Now()}
	}
	if s.Host, s.lastSeen = hostOf(reg), time.Now(); listed || len(u.all) < maxUnknown {
		u.all[reg.Id] = s
	}
}

// expire is called with mu held.
func (u *unknownServers) expire() {
	maps.DeleteFunc(u.all, func(_ uint32, s UnknownServer) bool { return time.Since(s.lastSeen) > copyGone })
}

// Unknown returns the unknown servers that are trying to attach, by ID.
func (r *Registry) Unknown() []UnknownServer {
	r.unknown.mu.Lock()
	defer r.unknown.mu.Unlock()
	r.unknown.expire()
	return slices.SortedFunc(maps.Values(r.unknown.all), func(a, b UnknownServer) int { return cmp.Compare(a.ID, b.ID) })
}
