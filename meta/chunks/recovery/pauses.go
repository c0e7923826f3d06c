package recovery

import (
	"maps"
	"slices"
	"sync"
	"time"

	"pstorage/internal/retry"
	"pstorage/meta/chunks/placement"
	"pstorage/meta/chunks/sessions"
	"pstorage/meta/fsm"
)

const (
	firstPause = time.Second
	lastPause  = time.Minute
	// interruptPause keeps recovery from being busy only with a chunk that changes all the time.
	interruptPause = 50 * time.Millisecond
	// relapsePeriod: a failure so soon after a rebuild counts as a repeated one.
	relapsePeriod = 2 * time.Minute
	// maxPauses bounds how many pauses are remembered.
	maxPauses = 100_000
)

// pauses keep recovery off a server as the target of a chunk whose rebuild has failed there, or,
// under server 0, off the chunk altogether. A server's pauses end when it restarts.
type pauses struct {
	sessions *sessions.Registry

	mu  sync.Mutex
	all map[pauseKey]pause
}

type pauseKey struct {
	chunk  fsm.ChunkKey
	server uint32
	role   role
}

// role is the part that a server had in a failed rebuild. Such a record pauses nothing. It lets the
// next attempt prefer other servers, because the failure does not show which one is at fault.
type role uint8

const (
	asTarget role = iota + 1
	asSource
)

// pause has the end of a pause, or, if that is in the past, the time when the chunk was rebuilt
// there. wait is the length that the next failure doubles.
type pause struct {
	until   time.Time
	wait    time.Duration
	process uint64 // the server's incarnation; 0 if it was down
}

func (p *pauses) get(k fsm.ChunkKey, server uint32) pause {
	p.mu.Lock()
	known := p.all[pauseKey{chunk: k, server: server}]
	p.mu.Unlock()
	if known.until.IsZero() || known.process != p.process(server) {
		return pause{}
	}
	return known
}

func (p *pauses) process(server uint32) uint64 {
	if s := p.sessions.Attached(server); s != nil {
		return s.Incarnation
	}
	return 0
}

// mayEndEarly returns the servers that have been paused as targets of a chunk for at least
// firstPause, in the order in which they failed.
func (p *pauses) mayEndEarly(k fsm.ChunkKey, candidates []placement.Candidate) (servers []uint32) {
	for _, c := range candidates {
		if p.on(k, c.Server) && time.Since(p.lastTried(k, c.Server, asTarget)) >= firstPause {
			servers = append(servers, c.Server)
		}
	}
	slices.SortFunc(servers, func(a, b uint32) int { return p.lastTried(k, a, asTarget).Compare(p.lastTried(k, b, asTarget)) })
	return servers
}

// end ends a pause early. The next failure still doubles it.
func (p *pauses) end(k fsm.ChunkKey, server uint32) {
	p.note(pauseKey{chunk: k, server: server}, 0, p.get(k, server).wait)
}

// on tells whether a server is paused as the target of a chunk; server 0: the chunk.
func (p *pauses) on(k fsm.ChunkKey, server uint32) bool {
	return time.Now().Before(p.get(k, server).until)
}

// failed pauses a server as the target of a chunk, longer each time.
func (p *pauses) failed(k fsm.ChunkKey, server uint32) {
	p.tried(k, server, asTarget)
	wait := retry.NextDelay(p.get(k, server).wait, firstPause, lastPause)
	p.note(pauseKey{chunk: k, server: server}, wait, wait)
}

// rebuilt notes that a chunk has a good replica on a server again.
func (p *pauses) rebuilt(k fsm.ChunkKey, server uint32) {
	p.mu.Lock()
	delete(p.all, pauseKey{chunk: k})
	p.mu.Unlock()
	p.end(k, server)
}

// relapsed notes that a replica has failed. If it was rebuilt lately, the server is paused as a
// target of the chunk.
func (p *pauses) relapsed(k fsm.ChunkKey, server uint32) {
	if time.Since(p.get(k, server).until) < relapsePeriod {
		p.failed(k, server)
	}
}

// interrupted pauses a chunk for a moment. Its rebuild was ended by a lease that was granted or by
// another change, which is no server's fault.
func (p *pauses) interrupted(k fsm.ChunkKey) { p.note(pauseKey{chunk: k}, interruptPause, 0) }

// hampered pauses a chunk whose rebuild has ended because another member has failed, or the target
// was away. The first pause is short, since writers may wait for the chunk, and each later one is
// longer. It returns false when pauses do not help: then something is wrong between the target and
// others that recovery cannot see.
func (p *pauses) hampered(k fsm.ChunkKey) bool {
	wait := max(2*p.get(k, 0).wait, interruptPause)
	if wait > firstPause {
		return false
	}
	p.note(pauseKey{chunk: k}, wait, wait)
	return true
}

// tried notes that a server had a role in a failed rebuild of a chunk.
func (p *pauses) tried(k fsm.ChunkKey, server uint32, r role) { p.note(pauseKey{k, server, r}, 0, 0) }

// lastTried returns when that last happened, or the zero time.
func (p *pauses) lastTried(k fsm.ChunkKey, server uint32, r role) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.all[pauseKey{k, server, r}].until
}

func (p *pauses) note(k pauseKey, some, wait time.Duration) {
	process := p.process(k.server)
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, known := p.all[k]; known || len(p.all) < maxPauses {
		p.all[k] = pause{until: time.Now().Add(some), wait: wait, process: process}
	}
}

// forget removes pauses that have ended long ago.
func (p *pauses) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.all, func(_ pauseKey, was pause) bool { return time.Since(was.until) > relapsePeriod })
}
