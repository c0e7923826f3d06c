package recovery

import (
	"maps"
	"time"

	"pstorage/internal/retry"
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
// under server 0, off the chunk altogether. Guarded by Engine.mu.
type pauses map[pauseKey]pause

type pauseKey struct {
	chunk  fsm.ChunkKey
	server uint32
}

// pause has the end of a pause, or, if that is in the past, the time when the chunk was rebuilt
// there. wait is the length that the next failure doubles.
type pause struct {
	until time.Time
	wait  time.Duration
}

// on tells whether a server is paused as the target of a chunk; server 0: the chunk.
func (p pauses) on(k fsm.ChunkKey, server uint32) bool {
	return time.Now().Before(p[pauseKey{k, server}].until)
}

// failed pauses a server as the target of a chunk, longer each time.
func (p pauses) failed(k fsm.ChunkKey, server uint32) {
	wait := retry.NextDelay(p[pauseKey{k, server}].wait, firstPause, lastPause)
	p.note(pauseKey{k, server}, wait, wait)
}

// rebuilt notes that a chunk has a good replica on a server again.
func (p pauses) rebuilt(k fsm.ChunkKey, server uint32) {
	delete(p, pauseKey{k, 0})
	p.note(pauseKey{k, server}, 0, p[pauseKey{k, server}].wait)
}

// relapsed notes that a replica has failed. If it was rebuilt lately, the server is paused as a
// target of the chunk.
func (p pauses) relapsed(k fsm.ChunkKey, server uint32) {
	if was, rebuilt := p[pauseKey{k, server}]; rebuilt && time.Since(was.until) < relapsePeriod {
		p.failed(k, server)
	}
}

// interrupted pauses a chunk for a moment. Its rebuild was ended by a lease that was granted or by
// another change, which is no server's fault.
func (p pauses) interrupted(k fsm.ChunkKey) { p.note(pauseKey{k, 0}, interruptPause, 0) }

// hampered pauses a chunk whose rebuild has ended because another member has failed, or the target
// was away. The first pause is short, since writers may wait for the chunk, and each later one is
// longer. It returns false when pauses do not help: then something is wrong between the target and
// others that recovery cannot see.
func (p pauses) hampered(k fsm.ChunkKey) bool {
	wait := max(2*p[pauseKey{k, 0}].wait, interruptPause)
	if wait > firstPause {
		return false
	}
	p.note(pauseKey{k, 0}, wait, wait)
	return true
}

func (p pauses) note(k pauseKey, some, wait time.Duration) {
	if _, known := p[k]; known || len(p) < maxPauses {
		p[k] = pause{until: time.Now().Add(some), wait: wait}
	}
}

// forget removes pauses that have ended long ago.
func (p pauses) forget() {
	maps.DeleteFunc(p, func(_ pauseKey, was pause) bool { return time.Since(was.until) > relapsePeriod })
}
